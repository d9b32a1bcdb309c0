package simulation

import (
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/internal/bubbletest"
)

func TestLedgerChecksDeliveryAfterConfirmedAck(t *testing.T) {
	for name, c := range map[string]struct {
		staleReaders bool
		to           string       // the consumer that gets the message again
		second       broker.State // the outcome of its ack
		duplicate    bool
	}{
		"replaced consumer, ack refused":   {true, "replaced", broker.LeaseLost, false},
		"replaced consumer, ack confirmed": {true, "replaced", broker.Confirmed, true},
		"same consumer":                    {true, "successor", broker.LeaseLost, true},
		"mode without stale readers":       {false, "replaced", broker.LeaseLost, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				mode := &Mode{StaleReaders: c.staleReaders}
				mode.Boundary.Entries = map[boundary.Claim]boundary.Entry{boundary.DeliverRedeliverAfterAck: {Declared: boundary.Final}}
				l := newLedger(&journal{start: time.Now(), failed: make(chan struct{})}, mode)
				msg, _ := l.recordAttempt(l.add(order{}))
				deliverAndAck := func(who string, outcome broker.State) {
					time.Sleep(time.Second)
					d := &broker.Delivery{Message: msg, Handle: &struct{ broker.Handle }{}}
					l.recordDelivery(who, d, time.Now())
					l.recordSettle(who, &broker.Settlement{Delivery: d, Action: broker.Ack, Outcome: broker.Outcome{State: outcome}}, time.Now())
				}
				deliverAndAck("successor", broker.Confirmed)
				deliverAndAck(c.to, c.second)
				if v := l.result.Violation; (v != nil) != c.duplicate || v != nil && v.Check != Duplicate {
					t.Errorf("violation: %+v; want a duplicate: %v", v, c.duplicate)
				}
			})
		})
	}
}
