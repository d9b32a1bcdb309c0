package publish

import (
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/conformance/target"
)

func TestWindowOf(t *testing.T) {
	at := func(id string, v broker.Verdict, before time.Duration) retry {
		return retry{id, v, before, before + time.Second}
	}
	accepted := []retry{at("1", broker.Accepted, time.Minute), at("2", broker.Accepted, 4*time.Minute), at("3", broker.Accepted, 6*time.Minute)}
	for _, c := range []struct {
		name           string
		retries        []retry
		copies         map[string]int
		known, newFrom time.Duration
		bad            bool
	}{
		{"a window", accepted, map[string]int{"1": 1, "2": 1, "3": 2}, 4 * time.Minute, 6*time.Minute + time.Second, false},
		{"none", accepted, map[string]int{"1": 2, "2": 2, "3": 2}, 0, time.Minute + time.Second, false},
		{"no end", accepted, map[string]int{"1": 1, "2": 1, "3": 1}, 6 * time.Minute, -1, false},
		{"lost", accepted, map[string]int{"1": 1, "2": 1}, 0, 0, true},
		{"a duplicate that is there", []retry{at("1", broker.Duplicate, 0)}, map[string]int{"1": 2}, 0, 0, true},
		{"a stored one that is not", []retry{at("1", broker.Stored, 0)}, map[string]int{"1": 1}, 0, 0, true},
		{"forgotten and known again", accepted, map[string]int{"1": 2, "2": 1, "3": 2}, 0, 0, true},
		{"both right", []retry{at("1", broker.Duplicate, time.Minute), at("2", broker.Stored, 2*time.Minute)}, map[string]int{"1": 1, "2": 2}, time.Minute, 2*time.Minute + time.Second, false},
	} {
		known, newFrom, err := bracketWindow(c.retries, c.copies)
		if (err != nil) != c.bad || !c.bad && (known != c.known || newFrom != c.newFrom) {
			t.Errorf("%s: known to %s, new from %s, %v", c.name, known, newFrom, err)
		}
	}
}

// TestAnchor: only copies that show both that IDs are known within the window and
// that they are forgotten after it tell what a repeat does to it.
func TestAnchor(t *testing.T) {
	for _, c := range []struct {
		soon, early, late, both int
		want                    boundary.Answer // "" for not verifiable
	}{
		{1, 1, 2, 2, boundary.FirstSighting},
		{1, 1, 2, 1, boundary.LastSighting},
		{2, 2, 2, 3, boundary.None},
		{1, 2, 2, 2, ""}, // half a window
		{1, 1, 1, 1, ""}, // a longer one
		{1, 1, 0, 1, ""},
	} {
		b := bench.New(&target.Target{}, &target.Instance{}, bench.Config{})
		answerWindowAnchor(b, time.Minute, c.soon, c.early, c.late, c.both)
		got := b.Finding(boundary.PublishDedupWindowAnchor)
		if got.Observed != c.want || (got.Verdict == report.NotVerifiable) != (c.want == "") {
			t.Errorf("%+v: %q, %s: %s", c, got.Observed, got.Verdict, got.Reason)
		}
	}
}
