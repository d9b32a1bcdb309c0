package main

import (
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
)

func TestVerifyWithout(t *testing.T) {
	t.Parallel()
	args := []string{"verify", "--json", "--out", t.TempDir(), "--broker", "sqs", "--claim", "settle.answer", "--without"}
	stdout, stderr, code := onceline(t.Context(), append(args, "sqs-fifo*")...)
	r, err := report.ReadJSON(strings.NewReader(stdout))
	if code != 0 || err != nil {
		t.Fatalf("exit %d, %v: %s", code, err, stderr)
	}
	if len(r.Targets) != 1 || r.Targets[0].Name != "sqs-standard" || !strings.Contains(r.Command, "--without 'sqs-fifo*'") {
		t.Errorf("%d targets by %s", len(r.Targets), r.Command)
	}
	// What --broker has left out already is a broker all the same.
	if _, stderr, code := onceline(t.Context(), append(args, "sqs-fifo*,nats,moto-*")...); code != 0 {
		t.Errorf("exit %d: %s", code, stderr)
	}
	for glob, want := range map[string]string{"sqs": "leaves nothing", "pulsar": "no such broker"} {
		if _, stderr, code := onceline(t.Context(), append(args, glob)...); code != 2 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit %d: %s", glob, code, stderr)
		}
	}
}
