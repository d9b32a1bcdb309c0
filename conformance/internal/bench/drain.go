package bench

import (
	"context"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
)

// Copies drains a subscription and returns the number of messages with each ID. To find the end,
// it publishes a sentinel message. It then acks all deliveries until the sentinel has arrived and
// nothing more follows. The sentinel can overtake other messages, so Copies waits longer if a
// message in expected is still missing.
func (b *Bench) Copies(ctx context.Context, p broker.Publisher, r broker.Receiver, expected ...broker.Message) (map[string]int, error) {
	copies := map[string]int{}
	all := func() bool {
		return !slices.ContainsFunc(expected, func(m broker.Message) bool { return copies[m.ID] == 0 })
	}
	err := b.Drain(ctx, p, r, func(d *broker.Delivery) { copies[d.ID]++ }, all)
	return copies, err
}

// Drain receives and acks all messages of a subscription, and calls each for every message. To
// find the end, it publishes a sentinel message, which it doesn't pass to each. After the
// sentinel, Drain waits longer for further messages as long as complete returns false.
//
// A message that arrives again at the same position with another attempt number is a redelivery,
// not a second stored copy, so Drain skips it. This happens if a lease expires before the ack,
// or if a server returns one message to two concurrent requests.
func (b *Bench) Drain(ctx context.Context, p broker.Publisher, r broker.Receiver, each func(d *broker.Delivery), complete func() bool) error {
	last, sentinelArrived, others := b.Message(), false, 0
	if _, err := b.MustPublish(ctx, p, last); err != nil {
		return err
	}
	after := b.Patience() / 2
	if b.Instance.Advance != nil { // with a manual clock, nothing becomes due later
		after = min(after, 100*time.Millisecond)
	}
	var slowest time.Duration // the longest wait for a delivery so far
	limit := b.LongWait() + 2*time.Second + b.Target.SlowStart
	if b.Target.Exclusive && b.Instance.Advance == nil { // a killed consumer may block the subscription until its session ends
		limit += b.Target.Session
	}
	deadline, seen := time.Now().Add(limit), map[string]bool{}
	attempts := FirstAttempts{}
	for {
		within := time.Until(deadline)
		switch {
		case sentinelArrived && complete():
			within = min(within, after)
		case sentinelArrived:
			within = min(within, max(2*b.Patience(), 4*slowest))
		}
		if within <= 0 { // stop even if the broker redelivers forever
			break
		}
		asked := time.Now()
		ds, err := b.Receive(ctx, r, 64, within)
		if err != nil {
			return err
		}
		if len(ds) == 0 {
			break
		}
		// Wait longer on a busy machine.
		slowest = max(slowest, time.Since(asked))
		after = min(max(after, 2*slowest), b.Patience()/2)
		ackErr := b.MustAckAll(ctx, r, ds) // the deliveries count even if their acks fail
		for i := range ds {
			if !seen[ds[i].ID] { // a slow broker that makes progress gets more time
				seen[ds[i].ID], deadline = true, time.Now().Add(limit)
			}
			if ds[i].ID == last.ID {
				sentinelArrived = true
				continue
			}
			others++
			if !attempts.Redelivered(&ds[i]) {
				each(&ds[i])
			}
		}
		if ackErr != nil {
			return ackErr
		}
	}
	if !sentinelArrived {
		return Timeoutf("the sentinel message %q, which marks the end of the queue, never arrived; other deliveries: %d", last.ID, others)
	}
	return nil
}

// storedMessage identifies one stored copy of a message.
type storedMessage struct {
	id       string
	position broker.Position
}

// FirstAttempts holds the attempt number with which each stored message first arrived. A probe
// that counts stored copies uses it to skip redeliveries.
type FirstAttempts map[storedMessage]int

// Redelivered records d, and reports whether its message has already arrived with another attempt
// number. Without a position, a redelivery can't be told from a copy, so it returns false.
func (a FirstAttempts) Redelivered(d *broker.Delivery) bool {
	if d.Position == (broker.Position{}) {
		return false
	}
	m := storedMessage{d.ID, d.Position}
	first, known := a[m]
	if !known {
		a[m] = d.Attempt.Number
	}
	return known && first != d.Attempt.Number
}
