package deliver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/internal/sleep"
)

var afterMaxProbe = bench.Probe{
	Name: "after-max", Run: bench.OnOnePartition(probeAfterMax),
	Claims: []bench.Claim{{
		ID: boundary.DeliverDeadLetterAfterMax, Hop: 2,
		Question: "Where does a message that crashes every consumer go after the maximum number of deliveries?",
		Answers:  bench.Answers(boundary.Dropped, boundary.KeepsComing, boundary.Moved),
		Meaning:  "A limit that counts only nacks never stops a message that crashes its consumers.",
	}},
}

// probeAfterMax looks for a message that crashes its consumers and is redelivered
// forever, because only nacks are counted. It also detects a message that is dropped at
// the limit.
//
// The subscription has a limit of two deliveries and a dead-letter topic. Two consumer
// processes in turn are killed while they hold the message. The probe then checks whether
// a third consumer gets it, the dead-letter topic does, or neither.
func probeAfterMax(ctx context.Context, b *bench.Bench) error {
	const limit = 2
	if !b.CanCrash() && b.Target.Lease == 0 {
		b.NotVerifiable(boundary.DeliverDeadLetterAfterMax, "consumers can't be killed here: the instance has no URL, or the program doesn't call RunIfWorker")
		return nil
	}
	e, deadLetters, err := setupWithDeadLetters(ctx, b, limit)
	if errors.Is(err, broker.ErrUnsupported) {
		b.NotApplicable(boundary.DeliverDeadLetterAfterMax, "a delivery limit with a dead-letter topic is not supported: %v", err)
		return nil
	}
	if err != nil {
		return err
	}
	if err := e.Rcv.Close(ctx); err != nil { // leave the messages to the other consumers
		return fmt.Errorf("close the first receiver: %w", err)
	}
	poison := b.Message()
	if _, err := b.MustPublish(ctx, e.Pub, poison); err != nil {
		return err
	}
	held := max(b.Target.Lease, b.Target.Session)
	for n := range limit {
		victim, err := b.StartConsumer(ctx, fmt.Sprintf("consumer %d", n+1), false)
		if err != nil {
			return err
		}
		id, err := awaitAdvancingClock(ctx, b, held, func(ctx context.Context) (string, error) { return victim.Receive(ctx) })
		if err != nil {
			return err
		}
		if id != poison.ID {
			return fmt.Errorf("%q arrived instead of %q", id, poison.ID)
		}
		victim.Kill()
	}
	if b.Instance.Advance != nil {
		// Let the broker notice the kill, and advance the clock while no Receive is open. A
		// delivery's lease is counted from the start of its Receive, so an open Receive would
		// return a delivery whose lease seems to have expired already.
		if !sleep.For(ctx, b.Patience()) {
			return context.Cause(ctx)
		}
		if err := b.Wait(ctx, held+bench.Slack(held)); err != nil {
			return err
		}
	}
	next, err := b.Receiver(ctx, e.Conn)
	if err != nil {
		return err
	}
	within := b.LongWait()
	if b.Instance.Advance == nil {
		within = 3*held + 3*b.Patience() + b.Target.SlowStart
	}
	again, moved, err := receiveFromEither(ctx, b, next, deadLetters, within)
	switch {
	case err != nil:
		return err
	case moved != nil && moved.ID != poison.ID:
		return fmt.Errorf("the dead-letter topic has %q instead of %q", moved.ID, poison.ID)
	case moved != nil:
		b.Answer(boundary.DeliverDeadLetterAfterMax, boundary.Moved, "the message was dead-lettered after %d consumers were killed while holding it; reason: %q, deliveries: %q",
			limit, moved.Headers.Get(driver.HeaderReason), moved.Headers.Get(driver.HeaderAttempts))
		return b.MustAck(ctx, deadLetters, moved)
	case again != nil:
		b.Answer(boundary.DeliverDeadLetterAfterMax, boundary.KeepsComing, "%d consumers were killed while holding the message, and the delivery limit is %d, but it was redelivered as attempt %d (%s)",
			limit, limit, again.Attempt.Number, again.Attempt.Trust)
		return b.MustAck(ctx, next, again)
	}
	if err := b.CheckAlive(ctx, e.Pub, next); err != nil {
		return err
	}
	b.Answer(boundary.DeliverDeadLetterAfterMax, boundary.Dropped, "the message was neither redelivered nor dead-lettered within %s, after %d consumers were killed while holding it", within, limit)
	return nil
}

// awaitAdvancingClock calls wait, which blocks until a message is redelivered, and returns its
// result. The redelivery may happen at once, or only when the duration after has passed.
//
// If the broker has a manual clock, it first gets the target's patience, in real time, to notice
// a dead consumer. If wait is still blocked then, the clock is advanced past after.
func awaitAdvancingClock[T any](ctx context.Context, b *bench.Bench, after time.Duration, wait func(context.Context) (T, error)) (T, error) {
	type result struct {
		v   T
		err error
	}
	done := make(chan result, 1)
	go func() {
		v, err := wait(ctx)
		done <- result{v, err}
	}()
	if b.Instance.Advance != nil {
		t := time.NewTimer(b.Patience())
		defer t.Stop()
		select {
		case r := <-done:
			return r.v, r.err
		case <-t.C:
			if err := b.Wait(ctx, after+bench.Slack(after)); err != nil {
				return (<-done).v, err
			}
		}
	}
	r := <-done
	return r.v, r.err
}

// receiveFromEither waits for a delivery from one of two receivers. Both receive concurrently,
// because some brokers dead-letter a message only during a receive.
func receiveFromEither(ctx context.Context, b *bench.Bench, one, other broker.Receiver, within time.Duration) (by1, by2 *broker.Delivery, err error) {
	type result struct {
		first bool
		ds    []broker.Delivery
	}
	look := func() (found result, err error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		results := make(chan result, 2)
		errs := make(chan error, 2)
		for _, r := range []broker.Receiver{one, other} {
			go func() {
				ds, err := b.Receive(ctx, r, 1, within)
				if len(ds) > 0 {
					cancel()
				}
				results <- result{r == one, ds}
				errs <- err
			}()
		}
		for range 2 {
			if r := <-results; len(r.ds) > 0 && (len(found.ds) == 0 || r.first) {
				found = r
			}
		}
		return found, errors.Join(<-errs, <-errs)
	}
	got, err := look()
	switch {
	case err != nil || len(got.ds) == 0:
		return nil, nil, err
	case got.first:
		return &got.ds[0], nil, nil
	}
	return nil, &got.ds[0], nil
}
