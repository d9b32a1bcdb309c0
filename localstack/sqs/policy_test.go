package sqs_test

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/onceline/onceline/internal/testing/logtest"
	"github.com/onceline/onceline/localstack/sqs"
)

func TestDenyStatementStopsDeliveriesFromSNS(t *testing.T) {
	const (
		allow   = `{"Effect":"Allow","Principal":{"Service":"sns.amazonaws.com"},"Action":"sqs:SendMessage"},`
		denyAll = `{"Effect":"Deny","Principal":"*","Action":"sqs:*"`
	)
	inBubble(t, func(w world) {
		topic := must(w.sns().CreateTopic(w.ctx(), &sns.CreateTopicInput{Name: aws.String("t")})).TopicArn
		for name, c := range map[string]struct {
			statement string
			want      int
		}{
			"all":             {denyAll + `}`, 0},
			"this-topic":      {denyAll + `,"Condition":{"ArnLike":{"aws:SourceArn":"*:t"}}}`, 0},
			"upper-case-key":  {denyAll + `,"Condition":{"ArnLike":{"AWS:SourceArn":"*:t"}}}`, 0},
			"other-topic":     {denyAll + `,"Condition":{"ArnLike":{"aws:SourceArn":"*:other"}}}`, 1},
			"all-but-this":    {denyAll + `,"Condition":{"ArnNotLike":{"aws:SourceArn":"*:t"}}}`, 1},
			"all-but-other":   {denyAll + `,"Condition":{"ArnNotLike":{"aws:SourceArn":"*:other"}}}`, 0},
			"without-tls":     {denyAll + `,"Condition":{"Bool":{"aws:SecureTransport":"false"}}}`, 1},
			"other-resource":  {denyAll + `,"NotResource":"*"}`, 1},
			"other-action":    {`{"Effect":"Deny","Principal":"*","Action":"sqs:PurgeQueue"}`, 1},
			"other-principal": {`{"Effect":"Deny","Principal":{"AWS":"123456789012"},"Action":"sqs:*"}`, 1},
		} {
			q := w.queue(name, "Policy", `{"Statement":[`+allow+c.statement+`]}`)
			w.subscribe(topic, name, true)
			must(w.sns().Publish(w.ctx(), &sns.PublishInput{TopicArn: topic, Message: aws.String("a")}))
			if got := len(w.receive(q, 10)); got != c.want {
				t.Errorf("deny %s: %d messages, want %d", name, got, c.want)
			}
		}
	}, sqs.EnforceQueuePolicies())
}

func TestDenyStatementsWarnOnce(t *testing.T) {
	logged := logtest.Capture(t)
	const deny = `{"Statement":{"Effect":"Deny","Principal":"*","Action":"*"}}`
	inBubble(t, func(w world) {
		w.queue("allowed", "Policy", strings.Replace(deny, "Deny", "Allow", 1))
		w.queue("first", "Policy", deny)
		w.queue("second", "Policy", deny)
		must(w.sns().CreateTopic(w.ctx(), &sns.CreateTopicInput{Name: aws.String("events"), Attributes: map[string]string{"Policy": deny}}))
	})
	if text := logged.Take(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "first") || !strings.Contains(text, "events") {
		t.Errorf("logged %q, want one warning for the queues and one for the topic", text)
	}
}
