package pubsub

import (
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
)

// The ack of a dead letter takes its place among the acks of its key (PS-F-38).
func TestDeadLetterAmongOrderedAcks(t *testing.T) {
	g := ends(t, true, func(e *broker.Entity) { e.Ordered, e.DeadLetter, e.Lease = true, e.Topic+"-dead", time.Minute })
	ms := messages(3, "m")
	for i := range ms {
		ms[i].Key = "k"
	}
	publish(t, g.pub, ms...)
	ds := receiveAll(t, g.rcv, 3)
	s := []broker.Settlement{{Delivery: &ds[0], Action: broker.Ack}, {Delivery: &ds[1], Action: broker.DeadLetter}, {Delivery: &ds[2], Action: broker.Ack}}
	_ = g.rcv.Settle(t.Context(), s) // the outcomes say it
	for i := range s {
		if o := s[i].Outcome; o.State != broker.Confirmed {
			t.Errorf("%s of %s: %v, %v", s[i].Action, ds[i].ID, o.State, o.Err)
		}
	}
}
