package history

// ackGraceSeconds is a grace period, in seconds, after an ack is confirmed. If a receive call was
// already waiting, a delivery within this period may have left the broker before the ack
// arrived. It is not reported as a redelivery.
const ackGraceSeconds = 1.0

// sameCopy reports whether two events may concern the same stored copy of a message.
func sameCopy(a, b *Event) bool {
	return a.Position == "" || b.Position == "" || a.Position == b.Position
}

// isAckOutcome reports whether event i is the outcome of an ack or dead-letter, with the given
// state.
func (c *checker) isAckOutcome(i int, state string) bool {
	e := &c.events[i]
	return (e.Action == "Ack" || e.Action == "DeadLetter") && e.State == state
}

// checkConfirmedAck checks that a message is not redelivered after a confirmed ack.
func (c *checker) checkConfirmedAck(t *messageEvents) {
	for _, i := range t.outcomes {
		if !c.isAckOutcome(i, "Confirmed") {
			continue
		}
		out := &c.events[i]
		for _, d := range t.deliveries {
			e := &c.events[d]
			asked := e.Asked
			if asked == 0 {
				asked = e.At - ackGraceSeconds // the start of the receive call was not recorded
			}
			if d < i || !sameCopy(out, e) || asked < out.At && e.At < out.At+ackGraceSeconds || c.maybeSecondCopy(t, out, e) {
				continue
			}
			c.addAnomaly(ConfirmedAgain, t, []int{i, d}, "confirmed at %s, delivered at %s", c.formatTime(i), c.formatTime(d))
			return
		}
	}
}

// maybeSecondCopy reports whether delivery e may be a second stored copy, and not a redelivery,
// of the message whose ack has the outcome out. That requires all of the following: one of the
// two events has no position, e is a first attempt, and the message was published more than
// once.
func (c *checker) maybeSecondCopy(t *messageEvents, out, e *Event) bool {
	return (out.Position == "" || e.Position == "") && e.Attempt == 1 && len(t.publishes) > 1
}

// checkLateAck checks that a message whose ack failed with LeaseLost is redelivered,
// unless another ack of it was confirmed.
func (c *checker) checkLateAck(t *messageEvents) {
	if !c.drained {
		return
	}
	for _, i := range t.outcomes {
		if !c.isAckOutcome(i, "LeaseLost") {
			continue
		}
		lost := &c.events[i]
		explained := false
		for n, d := range t.deliveries {
			// Look for a redelivery after the delivery whose ack was late.
			e := &c.events[d]
			explained = explained || n > 0 && sameCopy(lost, e) && (d > i || e.Holder != lost.Holder || lost.Attempt > 0 && e.Attempt > lost.Attempt)
		}
		for _, o := range t.outcomes { // another attempt of the ack may have been confirmed
			e := &c.events[o]
			explained = explained || o != i && c.isAckOutcome(o, "Confirmed") && sameCopy(lost, e)
		}
		if !explained {
			c.addAnomaly(LeaseLostGone, t, []int{i}, "LeaseLost at %s to %s, and never delivered again", c.formatTime(i), holderName(lost.Holder))
			return
		}
	}
}

// checkStaleAck checks that the broker does not confirm a consumer's ack while another
// consumer holds the message.
func (c *checker) checkStaleAck(t *messageEvents) {
	for _, i := range t.outcomes {
		out := &c.events[i]
		if !c.isAckOutcome(i, "Confirmed") || out.Holder == "" {
			continue
		}
		begun := i // when the settle was sent; the outcome's time if that is not recorded
		for _, s := range t.settles {
			if e := &c.events[s]; s < i && e.Holder == out.Holder && e.Action == out.Action {
				begun = s
			}
		}
		own := -1
		for _, d := range t.deliveries {
			if e := &c.events[d]; d < begun && e.Holder == out.Holder && sameCopy(out, e) {
				own = d // keep the latest
			}
		}
		if own < 0 {
			continue
		}
		for _, d := range t.deliveries {
			e := &c.events[d]
			if d > own && d < begun && e.Holder != out.Holder && e.Holder != "" && e.Attempt != 1 && sameCopy(out, e) && !c.settledBefore(t, e, d, begun) {
				c.addAnomaly(StaleTook, t, []int{own, d, i}, "redelivered to %s at %s, but the ack of %s was confirmed at %s", holderName(e.Holder), c.formatTime(d), holderName(out.Holder), c.formatTime(i))
				return
			}
		}
	}
}

// settledBefore reports whether the consumer of delivery e, whose index is d, settled the
// message between that delivery and the event with index end. An Extend doesn't count.
func (c *checker) settledBefore(t *messageEvents, e *Event, d, end int) bool {
	for _, s := range t.settles {
		if x := &c.events[s]; s > d && s < end && x.Holder == e.Holder && x.Action != "Extend" {
			return true
		}
	}
	return false
}

func holderName(holder string) string {
	if holder == "" {
		return "a consumer"
	}
	return holder
}
