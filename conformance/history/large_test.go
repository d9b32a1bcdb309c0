//go:build !race

// Much data in one goroutine, which takes the race detector ten times as long and shows
// it nothing. .ci/run runs this without it.

package history

import (
	"fmt"
	"testing"
	"time"
)

// TestCheckIsQuick: a hundred thousand messages of one key take no time that grows with
// their square.
func TestCheckIsQuick(t *testing.T) {
	h := History{Schema: Schema, Drained: true}
	const n = 100_000
	for _, kind := range []string{Publish, Receipt, Delivery} {
		for i := range n {
			h.Events = append(h.Events, Event{Kind: kind, ID: fmt.Sprint(i), Key: "k", Holder: "p", Verdict: "Stored"})
		}
	}
	begin := time.Now()
	if r := Check(h); len(r.Anomalies) > 0 || r.Promised != n {
		t.Errorf("%s", r.String())
	}
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("it took %s", took)
	}
}
