package history

import (
	"fmt"
	"strings"
	"testing"
)

// A framework acks for its application, whose log therefore has effects but no acks.
func TestHistoryWithoutAcks(t *testing.T) {
	const applied = "delivery a\n effect a\n"
	for name, c := range map[string]struct {
		lines, want string
		running     bool
	}{
		"an effect is missing":                   {lines: "delivery b", want: "effect-missing:b"},
		"the effect may still come":              {lines: "delivery b", running: true},
		"an ack has no outcome":                  {lines: "delivery b\n settle b Ack", want: "effect-missing:b"},
		"the handler dead-letters":               {lines: "delivery b\n settle b DeadLetter"},
		"a dead-lettered message is redelivered": {lines: "delivery b\n settle b DeadLetter\n delivery b"},
		"the last delivery fails":                {lines: "delivery b\n settle b Nack\n delivery b\n outcome b Nack Sent"},
		"only an earlier delivery fails":         {lines: "delivery b\n settle b Nack\n delivery b", want: "effect-missing:b"},
		"another copy has the effect":            {lines: "delivery b\n delivery b copy=2\n effect b copy=2"},
		"the history has acks":                   {lines: "outcome a Ack Confirmed\n delivery b"},
		"a duplicate is skipped":                 {lines: "delivery a"},
		"a duplicate is applied":                 {lines: "delivery a\n effect a", want: "effect-twice:a"},
		"two first attempts":                     {lines: "delivery b attempt=1\n effect b\n delivery b attempt=1", want: "doubled:b"},
	} {
		var got []string
		for _, a := range Check(script(!c.running, applied+c.lines)).Anomalies {
			got = append(got, fmt.Sprintf("%s:%s", a.Kind, a.ID))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
	if r := Check(script(true, applied+"outcome a Ack Confirmed\n delivery b")); !strings.Contains(fmt.Sprint(r.Undecided), "no effect") {
		t.Errorf("the result doesn't note the message without an effect: %q", r.Undecided)
	}
	if r := Check(script(true, applied+"delivery a")); !strings.Contains(fmt.Sprint(r.Undecided), "doubled") {
		t.Errorf("the result doesn't note the repeated delivery: %q", r.Undecided)
	}
}
