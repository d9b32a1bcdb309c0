package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/localstack"
)

// onWrite calls a function for what is written.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) { f(); return len(p), nil }

func TestSubTellsADeadBrokerFromAnEmptyQueue(t *testing.T) {
	t.Parallel()
	m, err := localstack.StartPubSub(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	end := func() { _ = m.Close(context.Background()) }
	defer end()
	sub := []string{"sub", "--url", m.URL(), "--topic", "orders", "--subscription", "billing", "--ensure", "--settle", "none", "--wait"}
	if _, stderr, code := onceline(t.Context(), append(sub, "100ms")...); code != 0 {
		t.Fatalf("empty: exit %d: %s", code, stderr)
	}
	if _, stderr, code := withInput(t.Context(), strings.NewReader("one\n"), "pub", "--url", m.URL(), "--topic", "orders"); code != 0 {
		t.Fatal(stderr)
	}
	if code := run(t.Context(), append(sub, "3s"), onWrite(end), io.Discard); code != report.ExitUnknown {
		t.Errorf("dead: exit %d", code)
	}
}

func TestSpilledPasswordsAreNotShown(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"kafka", "nats", "pubsub", "rabbitmq", "servicebus", "sqs"} {
		for _, rest := range []string{"u:12?SECRET@h", "u:12?SECRET=x@h", "u:p@SECRET?a=b@h", "SECRET/x@h", "u:12/SECRET@h", "SECRET#x@h", "h;password=SECRET", "u:SECRET:1"} {
			stdout, stderr, code := onceline(t.Context(), "verify", "--target", scheme+"://"+rest)
			if code != report.ExitUsage || strings.Contains(stdout+stderr, "SECRET") || !strings.Contains(stderr, "percent-encoded") {
				t.Errorf("%s://%s: exit %d: %s", scheme, rest, code, stderr)
			}
		}
	}
}
