package rabbitmq_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/onceline/onceline/internal/testing/logtest"
	"github.com/onceline/onceline/localstack/rabbitmq"
	"github.com/onceline/onceline/localstack/rabbitmq/stream"
)

func TestRefusalThatDependsOnTheReleaseLogsTheSetting(t *testing.T) {
	transient := func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("q", false, false, false, false, nil)
		return err
	}
	passive := func(ch *amqp.Channel) error {
		return ch.ExchangeDeclarePassive("amq.direct", "direct", true, false, false, false, nil)
	}
	publish := func(size int) func(*amqp.Channel) error {
		return func(ch *amqp.Channel) error {
			_ = ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, size)}) // the next call reports the refusal
			return ch.Qos(1, 0, false)
		}
	}
	for name, c := range map[string]struct {
		request func(*amqp.Channel) error
		options []rabbitmq.Option
		hints   int
	}{
		"transient queue":             {transient, nil, 1},
		"transient queues turned off": {transient, []rabbitmq.Option{rabbitmq.PermitTransientQueues(false)}, 0},
		"passive declaration":         {passive, nil, 1},
		"large message":               {publish(16<<20 + 1), nil, 1},
		"configured size limit":       {publish(11), []rabbitmq.Option{rabbitmq.WithMaxMessageSize(10)}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			logged, b := logtest.Capture(t), start(t, c.options...)
			if name == "passive declaration" {
				must(t, b.SetPermissions("guest", rabbitmq.Permissions{}))
			}
			for range 2 {
				if c.request(b.channel(t)) == nil {
					t.Fatal("the request succeeded")
				}
			}
			if text := logged.Take(); strings.Count(text, "release: 3") != c.hints {
				t.Errorf("logged %q, want %d hints", text, c.hints)
			}
		})
	}
}

func TestIgnoredQueueArgumentWarns(t *testing.T) {
	logged, ch := logtest.Capture(t), start(t).channel(t)
	queue(t, ch, "plain", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 3})
	queue(t, ch, "delayed", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": 1000})
	if text := logged.Take(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "x-delayed-retry-type") {
		t.Errorf("logged %q, want one warning", text)
	}
}

func TestIgnoredStreamFilterWarns(t *testing.T) {
	logged := logtest.Capture(t)
	withStreams(t, func(t *testing.T, b *inside, _ *stream.Server) {
		ch := b.channel(t)
		queue(t, ch, "s", streamType)
		subscribe(t, ch, "s", "c", 1, amqp.Table{"x-stream-filter": "emea"})
	})
	if text := logged.Take(); !strings.Contains(text, "x-stream-filter") {
		t.Errorf("logged %q, want a warning", text)
	}
}
