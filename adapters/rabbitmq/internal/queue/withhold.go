package queue

import (
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
)

// withholdTimeout is how long a nack is withheld at most. It covers the default DrainTimeout and
// SettleTimeout of broker.Consume.
const withholdTimeout = 30 * time.Second

// withheldNacks holds the nacks that follow StopStream on a channel with a [standingConsumer]. The
// channel's mutex guards it.
//
// That consumer would fetch a nacked message again, and Close would then spend a second delivery
// (RMQ-F-15). It can't be cancelled first, because that would let another consumer overtake its
// messages (RMQ-F-21), or delete an auto-delete queue. So the messages stay unsettled until Close
// requeues them. If the receiver isn't closed, the next Receive or the timer sends the nacks.
type withheldNacks struct {
	active bool
	items  []*inFlightDelivery
	timer  *time.Timer // runs while there are items
}

// take stops withholding, and returns the deliveries in the order of their nacks.
func (w *withheldNacks) take() []*inFlightDelivery {
	if w.timer != nil {
		w.timer.Stop()
	}
	items := w.items
	*w = withheldNacks{}
	return items
}

// startWithholding makes the current channel withhold its nacks.
func (r *receiver) startWithholding() {
	r.mu.Lock()
	c := r.last
	r.mu.Unlock()
	r.withholding = c

	c.mu.Lock()
	defer c.mu.Unlock()
	c.withheld.active = true
}

// stopWithholding sends the withheld nacks.
func (c *channel) stopWithholding() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.withheld.take() {
		c.requeueLocked(x, true)
	}
}

// withholdLocked keeps the nack of x for later. It returns false if the caller must send it now.
func (c *channel) withholdLocked(x *inFlightDelivery) bool {
	w := &c.withheld
	if !w.active || !c.alive() {
		return false
	}
	if w.timer == nil {
		w.timer = time.AfterFunc(withholdTimeout, c.stopWithholding)
	}
	w.items = append(w.items, x)
	x.wasWithheld = true
	return true
}

// withholdNacks removes the steps that their channel withholds, and sets their outcomes.
func (s *settleCall) withholdNacks() {
	s.steps = slices.DeleteFunc(s.steps, func(st step) bool {
		if st.frame != requeue {
			return false
		}
		x := s.delivery(st.op)
		x.ch.mu.Lock()
		defer x.ch.mu.Unlock()
		if !x.ch.withholdLocked(x) {
			return false
		}
		s.ops[st.op].Settlement.Outcome.State = broker.Pending
		return true
	})
}
