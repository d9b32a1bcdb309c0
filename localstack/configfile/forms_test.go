package configfile

import (
	"strings"
	"testing"
)

func load(t *testing.T, file, text string) (*sections, *Config) {
	t.Helper()
	var s sections
	if err := s.addFile(file, []byte(text)); err != nil {
		t.Fatal(err)
	}
	return &s, must(s.config())
}

func TestJSONMayHaveCommentsAndTrailingCommas(t *testing.T) {
	s, _ := load(t, "Config.json", `{"UserConfig": {"Namespaces": [{"Name": "n", "Queues": [
		// {"Name": "disabled"},
		{"Name": "a//b", /* "Properties": {} */ },
	]}]}}`)
	if queues := s.ServiceBus.Queues; len(queues) != 1 || queues[0].Name != "a//b" || queues[0].At.line != 3 {
		t.Errorf("queues %+v", queues)
	}
}

func TestUnknownKeysOfRabbitMQDefinitionsAreWarnings(t *testing.T) {
	s, c := load(t, "definitions.json", `{"rabbit_version": "3.13.0", "owner": "team",
		"exchanges": [{"name": "orders", "type": "topic", "description": "events"}]}`)
	warnings := strings.Join(c.Warnings, "\n")
	if len(s.RabbitMQ.Exchanges) != 1 || !strings.Contains(warnings, `:1: unknown key "owner"`) || !strings.Contains(warnings, `:2: unknown key "description"`) {
		t.Errorf("exchanges %+v, warnings:\n%s", s.RabbitMQ.Exchanges, warnings)
	}
	for _, own := range []string{"rabbitmq: {owner: team}", "rabbitmq: {exchanges: [{name: orders, description: events}]}"} {
		var s sections
		err := s.addFile("onceline.yaml", []byte(own))
		if err == nil {
			_, err = s.config()
		}
		if err == nil || !strings.Contains(err.Error(), "unknown key") {
			t.Errorf("%s: %v", own, err)
		}
	}
}

func TestYAMLMergeKeys(t *testing.T) {
	s, _ := load(t, "a.yaml", `sqs:
  queues:
    - &a {name: a, attributes: {VisibilityTimeout: 60}}
    - &b {name: b, attributes: {VisibilityTimeout: 5}}
    - {<<: *a, name: c}
    - {name: d, <<: [*b, *a]}`)
	var got []string
	for _, q := range s.SQS.Queues {
		got = append(got, q.Name+q.Attributes.stringValues()["VisibilityTimeout"])
	}
	if strings.Join(got, " ") != "a60 b5 c60 d5" {
		t.Errorf("queues %q", got)
	}
	if err := new(sections).addFile("a.yaml", []byte("sqs: {<<: 1}")); err == nil || !strings.Contains(err.Error(), "<< must be a mapping") {
		t.Errorf("a merged number: %v", err)
	}
}
