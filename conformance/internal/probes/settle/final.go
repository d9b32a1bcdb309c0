package settle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
)

var finalProbe = bench.Probe{
	Name: "final", Needs: bench.NeedRestart, Run: probeFinal,
	Claims: []bench.Claim{{
		ID: boundary.SettleFinal, Hop: 2,
		Question: "Is a message redelivered after a confirmed ack: within three leases, on a new connection, or after a broker restart?",
		Answers:  bench.Answers(boundary.Redelivered, boundary.Final),
		Meaning:  "If so, even confirmed acks can't prevent duplicates, and the consumer needs a dedup store.",
	}, {
		ID: boundary.DeliverRedeliverAfterAck, Hop: 2,
		Question: "Is any message redelivered after a confirmed ack, including batched acks and acks just before a disconnect?",
		Answers:  bench.Answers(boundary.Redelivered, boundary.Final),
		Meaning:  "Every kind of confirmed ack must hold, not only the simplest.",
	}},
}

// probeFinal looks for a redelivery after a confirmed ack. It checks after three leases,
// on a new connection, and after a broker restart if the target allows one.
//
// settle.final tests a single ack. deliver.redeliver.after-confirmed-ack also tests a batch of
// acks, the ack of a redelivery, and an ack after an Extend. Finally it tests acks right before
// a disconnect and right before a restart, which leave the broker little time to persist them.
//
// A redelivery counts in every step. If the message was settled only after its lease had ended, the
// broker may already have sent it again, so the probe fails with a timeout instead.
func probeFinal(ctx context.Context, b *bench.Bench) error {
	e, err := b.Setup(ctx, nil)
	if err != nil {
		return err
	}
	m := b.Message()
	if _, err := b.MustPublish(ctx, e.Pub, m); err != nil {
		return err
	}
	d, err := b.MustReceive(ctx, e.Rcv)
	if err != nil {
		return err
	}
	if o := b.Settle(ctx, e.Rcv, &d, broker.Ack, 0); o.State != broker.Confirmed {
		if o.State.OK() {
			for _, id := range []boundary.Claim{boundary.SettleFinal, boundary.DeliverRedeliverAfterAck} {
				b.NotApplicable(id, "the broker confirms no ack (%s)", o.State)
			}
			return nil
		}
		return fmt.Errorf("ack %q: %s: %w", d.ID, o.State, o.Err)
	}
	f := &finalAckTracker{b: b, alone: m.ID, acked: map[string]string{m.ID: "acked alone"}, again: map[string]string{}, late: map[string]bool{}}
	f.recordIfLate(&d)
	defer f.answerRedelivered() // even if a later step fails

	if err := f.ackInEveryWay(ctx, e); err != nil {
		return err
	}
	lease := max(b.Target.Lease, b.Target.Session)
	if err := b.Wait(ctx, 3*lease); err != nil {
		return err
	}
	if err := f.recordRedeliveries(ctx, e, "three leases"); err != nil {
		return err
	}
	if err := f.ackNewMessage(ctx, e, "acked right before its connection ended"); err != nil {
		return err
	}
	if e, err = b.Reopen(ctx, e); err != nil {
		return err
	}
	if err := f.recordAfterLease(ctx, e, "a reconnect"); err != nil {
		return err
	}
	if b.Instance.Restart == nil {
		return f.answerFinal(fmt.Sprintf("in three leases of %s, to a new connection; a restart of the broker was not tested", lease))
	}

	if err := b.Others(ctx); err != nil {
		return err
	}
	if err := f.ackNewMessage(ctx, e, "acked right before the broker was restarted"); err != nil {
		return err
	}
	if err := b.Restart(ctx); err != nil {
		return err
	}
	e, err = b.Reopen(ctx, e)
	restarted := "after a restart"
	switch {
	case errors.Is(err, broker.ErrNotFound):
		restarted = fmt.Sprintf("and a restart loses the whole topic (%v)", err)
	case err != nil:
		return err
	default:
		if err := f.recordAfterLease(ctx, e, "a restart of the broker"); err != nil {
			return err
		}
	}
	return f.answerFinal(fmt.Sprintf("in three leases of %s, to a new connection, %s", lease, restarted))
}

// finalAckTracker records, for probeFinal, the messages whose acks were confirmed and which of them
// were redelivered.
type finalAckTracker struct {
	b     *bench.Bench
	alone string            // the ID of the singly acked message, which decides settle.final
	acked map[string]string // by ID, a description of how the message was acked
	again map[string]string // by ID, the event after which the message was redelivered
	late  map[string]bool   // the IDs with a settle that returned after the lease had ended

	lateErr error // set if a message in late was redelivered
}

// recordIfLate records whether d's lease has ended. Call it when a settle of d has returned.
func (f *finalAckTracker) recordIfLate(d *broker.Delivery) {
	if bench.LeaseEnded(f.b, d) {
		f.late[d.ID] = true
	}
}

// recordDelivery records the first redelivery of an acked message. after names the preceding event.
func (f *finalAckTracker) recordDelivery(id, after string) {
	if f.acked[id] == "" || f.again[id] != "" {
		return
	}
	if f.late[id] {
		f.lateErr = bench.Timeoutf("%q was redelivered, but its lease had ended before its settle returned", id)
		return
	}
	f.again[id] = after
}

// ack acks all of ds in one call, and repeats it until the Pending acks are Confirmed.
func (f *finalAckTracker) ack(ctx context.Context, r broker.Receiver, how string, ds ...broker.Delivery) error {
	for i := range ds {
		f.recordDelivery(ds[i].ID, "its ack")
	}

	for try := 0; ; try++ {
		s := make([]broker.Settlement, len(ds))
		for i := range ds {
			s[i].Delivery = &ds[i]
		}
		_ = r.Settle(ctx, s) // the outcomes include the errors
		open := 0
		for i := range s {
			f.b.RecordOutcome(ds[i].ID, broker.Ack, s[i].Outcome)
			switch o := s[i].Outcome; {
			case o.State == broker.Confirmed:
				f.acked[ds[i].ID] = cmp.Or(f.acked[ds[i].ID], how)
				f.recordIfLate(&ds[i])
			case o.State == broker.Pending && try < 3:
				open++
			default:
				return fmt.Errorf("ack %q (%s): %s: %w", ds[i].ID, how, o.State, o.Err)
			}
		}
		if open == 0 {
			return nil
		}
	}
}

// ackInEveryWay acks a batch, a redelivery, and a delivery whose lease was extended.
func (f *finalAckTracker) ackInEveryWay(ctx context.Context, e bench.Endpoints) error {
	b := f.b
	const batch = 4
	if _, err := b.MustPublish(ctx, e.Pub, b.Messages(batch)...); err != nil {
		return err
	}
	for got := 0; got < batch; {
		ds, err := b.Receive(ctx, e.Rcv, batch-got, b.LongWait())
		if err != nil {
			return err
		}
		if len(ds) == 0 {
			return bench.Timeoutf("receive: %d of %s arrived", got, bench.FormatCount(batch, "message", "messages"))
		}
		got += len(ds)
		how := fmt.Sprintf("acked in a batch of %d", len(ds))
		if err := f.ack(ctx, e.Rcv, how, ds...); err != nil {
			return err
		}
	}
	d, err := b.PublishAndReceive(ctx, e)
	if err != nil {
		return err
	}
	f.recordDelivery(d.ID, "its ack")
	if err := b.MustNack(ctx, e.Rcv, &d); err != nil {
		return err
	}
	f.recordIfLate(&d)
	if d, err = b.MustReceive(ctx, e.Rcv); err != nil {
		return err
	}
	if err := f.ack(ctx, e.Rcv, "acked at its second delivery", d); err != nil {
		return err
	}
	if d, err = b.PublishAndReceive(ctx, e); err != nil {
		return err
	}
	if o := b.Settle(ctx, e.Rcv, &d, broker.Extend, 0); !o.State.OK() && !errors.Is(o.Err, broker.ErrUnsupported) {
		return fmt.Errorf("extend %q: %s: %w", d.ID, o.State, o.Err)
	}
	return f.ack(ctx, e.Rcv, "acked after an Extend", d)
}

// ackNewMessage publishes, receives and acks a new message. The caller then disconnects or restarts
// the broker at once.
func (f *finalAckTracker) ackNewMessage(ctx context.Context, e bench.Endpoints, how string) error {
	d, err := f.b.PublishAndReceive(ctx, e)
	if err != nil {
		return err
	}
	return f.ack(ctx, e.Rcv, how, d)
}

// recordRedeliveries drains the subscription, and records each redelivery of an acked message.
func (f *finalAckTracker) recordRedeliveries(ctx context.Context, e bench.Endpoints, after string) error {
	copies, err := f.b.Copies(ctx, e.Pub, e.Rcv)
	for id := range copies {
		f.recordDelivery(id, after)
	}
	return err
}

// recordAfterLease is like recordRedeliveries, but first lets the newest message's lease end. A
// broker that has lost the ack may keep the message leased until then.
func (f *finalAckTracker) recordAfterLease(ctx context.Context, e bench.Endpoints, after string) error {
	if lease := f.b.Target.Lease; lease > 0 {
		if err := f.b.Wait(ctx, lease+bench.Slack(lease)); err != nil {
			return err
		}
	}
	return f.recordRedeliveries(ctx, e, after)
}

// answerFinal answers the claims whose messages were not redelivered.
func (f *finalAckTracker) answerFinal(looked string) error {
	if f.lateErr != nil {
		return f.lateErr
	}
	if f.again[f.alone] == "" {
		f.b.Answer(boundary.SettleFinal, boundary.Final, "not redelivered: %s", looked)
	}
	if len(f.again) == 0 {
		f.b.Answer(boundary.DeliverRedeliverAfterAck, boundary.Final, "%s, none redelivered: %s", bench.FormatCount(len(f.acked), "message", "messages"), looked)
	}
	return nil
}

// answerRedelivered answers the claims whose messages were redelivered.
func (f *finalAckTracker) answerRedelivered() {
	if len(f.again) == 0 {
		return
	}
	if after := f.again[f.alone]; after != "" {
		f.b.Answer(boundary.SettleFinal, boundary.Redelivered, "was redelivered after %s", after)
	}

	var redelivered []string
	for id, after := range f.again {
		redelivered = append(redelivered, fmt.Sprintf("%q, %s, after %s", id, f.acked[id], after))
	}
	slices.Sort(redelivered)
	f.b.Answer(boundary.DeliverRedeliverAfterAck, boundary.Redelivered, "%d of %s were redelivered: %s", len(redelivered), bench.FormatCount(len(f.acked), "message", "messages"), strings.Join(redelivered, "; "))
}
