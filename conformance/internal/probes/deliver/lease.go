package deliver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
)

// tick is the precision of the lease measurements. A manual clock stops this long before a
// deadline, to test that the message isn't redelivered early.
const tick = time.Millisecond

// pollWait is how long a receiver waits, in real time, between two steps of a manual clock.
const pollWait = 20 * time.Millisecond

// receiveUntil waits until r gets the message id or the broker's clock reaches stop. It returns the
// delivery, which is zero if none arrived, and the broker's time at that point.
//
// It advances a manual clock by step at a time, so that an early redelivery is timed correctly.
// When that clock has reached stop, it still waits for the duration last, in real time.
func receiveUntil(ctx context.Context, b *bench.Bench, r broker.Receiver, id string, stop time.Time, step, last time.Duration) (d broker.Delivery, at time.Time, err error) {
	for {
		left := stop.Sub(b.Now())
		patience := max(left, tick)
		if b.Instance.Advance != nil {
			patience = pollWait
			if left <= 0 {
				patience = last
			}
		}
		ds, err := b.Receive(ctx, r, 1, patience)
		at = b.Now()
		switch {
		case err != nil:
			return d, at, err
		case len(ds) > 0 && ds[0].ID == id:
			return ds[0], at, nil
		case len(ds) > 0:
			if err := b.MustAck(ctx, r, &ds[0]); err != nil {
				return d, at, err
			}
		case left <= 0 || ctx.Err() != nil:
			return d, at, context.Cause(ctx)
		case b.Instance.Advance != nil:
			if err := b.Wait(ctx, min(left, step)); err != nil {
				return d, at, err
			}
		}
	}
}

// timeRedelivery waits on r for the redelivery of message id, which another consumer may hold until
// deadline. The result shows whether it arrived early, on time, late or never.
//
// A manual clock must not run ahead of r, or an early redelivery would be timed too late. So it
// pauses just after end, the expiry of the original lease, and again before deadline. An earlier
// pause finds a lease that began half a lease too soon, in a buffer. The pauses allow for twice
// firstDelivery, which is the real time that the other consumer needed to receive.
func timeRedelivery(ctx context.Context, b *bench.Bench, r broker.Receiver, id string, end, deadline time.Time, firstDelivery time.Duration) (w redeliveryTiming, err error) {
	lease, patience, slack := b.Target.Lease, b.Patience(), bench.Slack(b.Target.Lease)
	arrivesBy := func(stop time.Time, step, pause time.Duration) (done bool) {
		w.d, w.at, err = receiveUntil(ctx, b, r, id, stop, step, pause)
		w.early = w.arrived() && w.at.Before(deadline)
		return err != nil || w.arrived()
	}

	lag := max(2*firstDelivery, pollWait)
	due := deadline.Add(slack)
	if b.Instance.Advance != nil {
		w.tooSlow = lag > slack
		pause := min(lag, slack)
		end = end.Add(lease / 8)
		if buffered := end.Add(-lease / 2); buffered.Before(deadline) && arrivesBy(buffered, lease/8, pause) {
			return w, err
		}
		if end.Before(deadline) && arrivesBy(end, lease/8, max(3*patience, pause)) {
			return w, err
		}
		// An emulator's clock also runs in real time. Wait past the deadline, so that the end of the
		// Receive doesn't race with a punctual redelivery.
		if arrivesBy(deadline.Add(-pause), lease/8, pause+patience/2) {
			return w, err
		}
	} else {
		due = due.Add(2 * patience) // allow for a busy machine
	}
	if arrivesBy(deadline.Add(-tick), lease/8, patience/2) {
		return w, err
	}
	// The slack is half of a short lease, so one step to due would time the redelivery too late.
	if b.Instance.Advance != nil && arrivesBy(deadline.Add(lease/8), lease/8, lag+patience/2) {
		return w, err
	}
	if arrivesBy(due, slack, b.LongWait()+lag) {
		return w, err
	}

	w.late = true
	arrivesBy(due.Add(2*lease), lease, patience/2+lag)
	return w, err
}

// redeliveryTiming is the result of timeRedelivery.
type redeliveryTiming struct {
	d           broker.Delivery
	at          time.Time // when the message arrived, or when the wait ended
	early, late bool      // early means before the deadline; late means long after it, or never
	tooSlow     bool      // the receiver may have missed an early redelivery
}

// receiverTooSlow is the reason of a claim that would have passed, but for redeliveryTiming.tooSlow.
const receiverTooSlow = bench.Inconclusive + "the first delivery took %s, which is too slow to time a lease of %s; use an idle machine, or give the target a longer lease"

func (w redeliveryTiming) arrived() bool { return w.d.ID != "" }

var leaseProbe = bench.Probe{
	Name: "lease", Needs: bench.NeedNetwork, Run: bench.OnOnePartition(probeLease),
	Claims: []bench.Claim{{
		ID: boundary.DeliverLeaseAccuracy, Hop: 2,
		Question: "Does the lease reported with a delivery match the broker's?",
		Answers:  bench.Answers(boundary.Never, boundary.Overstated, boundary.Understated, boundary.Exact),
		Meaning:  "If it is overstated, a consumer keeps working while another has the message.",
	}, {
		ID: boundary.DeliverLeaseClock, Hop: 2,
		Question: "Does a message's lease run while it waits in the client's buffer?",
		Answers:  bench.Answers(boundary.FromHandOver, boundary.FromArrival),
		Meaning:  "If so, a slow consumer gets messages whose leases are partly or fully used.",
	}},
}

// probeLease looks for a delivery that reports a longer lease than the broker grants, and
// for a lease that runs while the message is in the client's buffer.
//
// With two messages available, a receiver requests one. Half a lease later it requests
// the other and holds it, while a second receiver waits. A redelivery before the reported
// deadline shows an overstated lease. A redelivery half a lease early shows that the
// message was prefetched with the first. If the target has a Network, checkLeaseUnderLatency follows.
func probeLease(ctx context.Context, b *bench.Bench) error {
	lease := b.Target.Lease
	if lease == 0 {
		for _, id := range []boundary.Claim{boundary.DeliverLeaseAccuracy, boundary.DeliverLeaseClock} {
			b.NotApplicable(id, "deliveries have no lease on this target")
		}
		return nil
	}
	e, err := b.Setup(ctx, nil)
	if err != nil {
		return err
	}
	other, err := b.NewReceiver(ctx)
	if err != nil {
		return err
	}
	if _, err := b.MustPublish(ctx, e.Pub, b.Messages(2)...); err != nil {
		return err
	}
	start := time.Now()
	d, err := b.MustReceive(ctx, e.Rcv)
	if err != nil {
		return err
	}
	firstDelivery := time.Since(start)
	if err := b.MustAck(ctx, e.Rcv, &d); err != nil {
		return err
	}
	if err := b.Wait(ctx, lease/2); err != nil {
		return err
	}
	asked := b.Now() // the lease starts after this, unless the message was prefetched
	if d, err = b.MustReceive(ctx, e.Rcv); err != nil {
		return err
	}
	if d.Lease.IsZero() {
		return fmt.Errorf("the target declares a lease of %s, but %q has none", lease, d.ID)
	}
	w, err := timeRedelivery(ctx, b, other, d.ID, asked.Add(lease), d.Lease, firstDelivery)
	if err != nil {
		return err
	}
	after, reported := w.at.Sub(asked).Round(tick), d.Lease.Sub(asked).Round(tick)
	if !w.arrived() {
		if err := b.CheckAlive(ctx, e.Pub, other); err != nil {
			return err
		}
		b.Answer(boundary.DeliverLeaseAccuracy, boundary.Never, "the delivery reported a lease of %s, but no other receiver got the message within %s", reported, after)
		b.NotVerifiable(boundary.DeliverLeaseClock, "the message was never redelivered, so its lease could not be measured")
		return nil
	}
	if err := b.MustAck(ctx, other, &w.d); err != nil {
		return err
	}
	switch {
	case w.early:
		b.Answer(boundary.DeliverLeaseAccuracy, boundary.Overstated, "the delivery reported a lease of %s, but another receiver got the message %s before its end", reported, d.Lease.Sub(w.at).Round(tick))
	case w.late:
		b.Answer(boundary.DeliverLeaseAccuracy, boundary.Understated, "the delivery reported a lease of %s, but another receiver got the message only after %s", reported, after)
	case w.tooSlow:
		b.NotVerifiable(boundary.DeliverLeaseAccuracy, receiverTooSlow, firstDelivery.Round(tick), lease)
	default:
		b.Answer(boundary.DeliverLeaseAccuracy, boundary.Exact, "the delivery reported a lease of %s; another receiver got the message %s after its end, and not before", reported, w.at.Sub(d.Lease).Round(tick))
	}
	switch {
	case after < lease*9/10:
		b.Answer(boundary.DeliverLeaseClock, boundary.FromHandOver, "a message requested half a lease after the first went to another receiver only %s later: its lease of %s had started in a buffer", after, lease)
	case w.tooSlow:
		b.NotVerifiable(boundary.DeliverLeaseClock, receiverTooSlow, firstDelivery.Round(tick), lease)
	default:
		b.Answer(boundary.DeliverLeaseClock, boundary.FromArrival, "a message requested half a lease after the first stayed with its consumer for the whole lease of %s, so it was not prefetched", lease)
	}

	if w.early {
		return nil
	}
	if err := other.Close(ctx); err != nil { // it could otherwise be assigned the next message
		return err
	}
	return checkLeaseUnderLatency(ctx, b, e)
}

var extendProbe = bench.Probe{
	Name: "extend", Run: bench.OnOnePartition(probeExtend),
	Claims: []bench.Claim{{
		ID: boundary.DeliverLeaseExtend, Hop: 2,
		Question: "Does an extended lease hold until the new deadline, and end then?",
		Answers:  bench.Answers(boundary.Never, boundary.Ignored, boundary.Overstated, boundary.Late, boundary.Unsupported, boundary.Honoured),
		Meaning:  "Long handlers depend on this. An extension that is confirmed but ignored is worse than a refusal.",
	}},
}

// probeExtend looks for a confirmed extension during which another consumer gets the
// message, or after which the message is never redelivered.
//
// It holds a message for half a lease, extends it and keeps holding it, while a second
// receiver waits. The redelivery must come after the deadline that Extend reported, and
// not before.
func probeExtend(ctx context.Context, b *bench.Bench) error {
	lease := b.Target.Lease
	if lease == 0 {
		b.NotApplicable(boundary.DeliverLeaseExtend, "deliveries have no lease on this target")
		return nil
	}
	e, err := b.Setup(ctx, nil)
	if err != nil {
		return err
	}
	other, err := b.NewReceiver(ctx)
	if err != nil {
		return err
	}
	var d broker.Delivery
	var held time.Time
	var firstDelivery time.Duration
	var o broker.Outcome
	for tries := 3; tries > 0; tries-- {
		start := time.Now()
		if d, err = b.PublishAndReceive(ctx, e); err != nil {
			return err
		}
		held, firstDelivery = b.Now(), time.Since(start)
		if err := b.Wait(ctx, lease/2); err != nil {
			return err
		}
		o = b.Settle(ctx, e.Rcv, &d, broker.Extend, 0)
		if o.State != broker.LeaseLost || b.Instance.Advance != nil || time.Now().Before(d.Lease) {
			break
		}
		b.Note("The lease of %s ended before the Extend; retrying.", lease)
	}
	if errors.Is(o.Err, broker.ErrUnsupported) {
		b.Answer(boundary.DeliverLeaseExtend, boundary.Unsupported, "refused: %v", o.Err)
		return nil
	}
	if !o.State.OK() || o.Lease.IsZero() {
		return fmt.Errorf("extend %q: %s until %s: %w", d.ID, o.State, o.Lease, o.Err)
	}
	w, err := timeRedelivery(ctx, b, other, d.ID, d.Lease, o.Lease, firstDelivery)
	if err != nil {
		return err
	}
	after, reported := w.at.Sub(held).Round(tick), o.Lease.Sub(held).Round(tick)
	if w.arrived() {
		if err := b.MustAck(ctx, other, &w.d); err != nil {
			return err
		}
	} else if err := b.CheckAlive(ctx, e.Pub, other); err != nil {
		return err
	}
	switch {
	case w.early && after < lease*5/4:
		b.Answer(boundary.DeliverLeaseExtend, boundary.Ignored, "Extend is %s, with a deadline %s after the delivery, but another receiver got the message after %s; the lease is %s", o.State, reported, after, lease)
	case w.early:
		b.Answer(boundary.DeliverLeaseExtend, boundary.Overstated, "Extend is %s, with a deadline %s after the delivery, but another receiver got the message after %s", o.State, reported, after)
	case o.Lease.Sub(d.Lease) < lease/4:
		b.Answer(boundary.DeliverLeaseExtend, boundary.Ignored, "Extend is %s, but moves the deadline by only %s, halfway through a lease of %s", o.State, o.Lease.Sub(d.Lease).Round(tick), lease)
	case !w.arrived():
		b.Answer(boundary.DeliverLeaseExtend, boundary.Never, "Extend is %s, with a deadline %s after the delivery, but no other receiver got the message within %s", o.State, reported, after)
	case w.late:
		b.Answer(boundary.DeliverLeaseExtend, boundary.Late, "Extend is %s, with a deadline %s after the delivery, but no other receiver got the message before %s", o.State, reported, after)
	case w.tooSlow:
		b.NotVerifiable(boundary.DeliverLeaseExtend, receiverTooSlow, firstDelivery.Round(tick), lease)
	default:
		b.Answer(boundary.DeliverLeaseExtend, boundary.Honoured, "a lease of %s was extended halfway through, until %s after the delivery; another receiver got the message %s after that deadline, and not before",
			lease, reported, w.at.Sub(o.Lease).Round(tick))
	}
	return nil
}
