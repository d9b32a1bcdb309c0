//go:build !race

// The race detector makes this ten times slower and has nothing to find in one goroutine.

package history

import (
	"fmt"
	"testing"
)

// TestCheckManyMessagesOfOneKey would not finish if the order check were quadratic.
func TestCheckManyMessagesOfOneKey(t *testing.T) {
	h := History{Schema: Schema, Drained: true}
	const n = 100_000
	for _, kind := range []string{Publish, Receipt, Delivery} {
		for i := range n {
			h.Events = append(h.Events, Event{Kind: kind, ID: fmt.Sprint(i), Key: "k", Holder: "p", Verdict: "Stored"})
		}
	}
	if r := Check(h); len(r.Anomalies) > 0 || r.Promised != n {
		t.Errorf("%s", r.String())
	}
}

// TestCheckManyAcksOfOneID would not finish if the checks of acks were quadratic.
func TestCheckManyAcksOfOneID(t *testing.T) {
	const n = 100_000
	h := History{Schema: Schema, Drained: true, Events: make([]Event, 0, 4*n)}
	for i := range n {
		e := Event{At: float64(i), ID: "a", Holder: "c", Attempt: 1, Action: "Ack", State: "Confirmed"}
		if i%2 == 0 {
			e.Position = fmt.Sprint(i)
		}
		for _, kind := range []string{Publish, Delivery, Settle, Outcome} {
			e.Kind = kind
			h.Events = append(h.Events, e)
		}
	}
	if r := Check(h); r.Count(StoredTwice) != 1 || r.Count(ConfirmedAgain)+r.Count(StaleTook) > 0 {
		t.Errorf("%s", r.String())
	}
}
