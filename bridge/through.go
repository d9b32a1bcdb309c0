package bridge

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// Through returns a publisher that stores messages in a database. In one transaction, it
// marks each message in the inbox and adds it to the outbox. A message that already has a
// marker is a Duplicate, for as long as markers are kept. A [dedup.Relay] in this or another
// process publishes the outbox, or consumers read it directly.
//
// The marker covers both the ID and Copy, so that a deliberate copy reaches the destination.
// in and out must use the same store. The inbox's name identifies the bridge, so keep it for
// as long as messages can be redelivered.
//
// Publish uses one transaction for every 100 messages, or for the inbox's MaxBatch. If a
// commit's outcome is unknown, Publish retries, and returns Unknown if that fails too. Each
// key keeps its order, also within a call ([Options].Together), if only one bridge at a time
// has the key.
func Through[T any](in *dedup.Inbox[T], out *dedup.Outbox[T]) broker.Publisher {
	return &through[T]{in: in, out: out}
}

type through[T any] struct {
	in     *dedup.Inbox[T]
	out    *dedup.Outbox[T]
	closed atomic.Bool
}

func (t *through[T]) Publish(ctx context.Context, msgs ...broker.Message) ([]broker.Receipt, error) {
	receipts := make([]broker.Receipt, len(msgs))
	if t.closed.Load() {
		err := broker.Errorf(broker.ErrClosed, nil, "publish to the outbox")
		for i := range receipts {
			receipts[i] = broker.Receipt{Verdict: broker.Refused, Err: err}
		}
		return receipts, err
	}
	b := dedup.Batch{Keys: make([]dedup.Key, len(msgs)), Lanes: make([]string, len(msgs))}
	for i := range msgs {
		b.Lanes[i] = msgs[i].Key
		// Choose the key by which the inbox recognizes duplicates. A deliberate copy needs a
		// key of its own, so it gets ID + NUL + Copy. That key can't collide with an ordinary
		// message's ID, because the outbox refuses IDs that contain a NUL. If ID or Copy does
		// contain a NUL, the key stays empty, and the inbox fails that message.
		switch m := &msgs[i]; {
		case strings.IndexByte(m.ID+m.Copy, 0) >= 0:
		case m.Copy != "" && m.ID != "":
			b.Keys[i].ID = m.ID + "\x00" + m.Copy
		default:
			b.Keys[i] = dedup.KeyOf(m)
		}
	}
	// One statement adds all new messages. If AddTx refuses one, the transaction is rolled
	// back, and Apply retries the messages one by one.
	results, _ := t.in.Apply(ctx, b, func(ctx context.Context, tx T, fresh []int, _ []error) error {
		add := make([]broker.Message, len(fresh))
		for j, i := range fresh {
			add[j] = msgs[i]
		}
		return t.out.AddTx(ctx, tx, add...)
	})
	stored := false
	var first error
	for i, r := range results {
		stored = stored || r.Outcome == dedup.Applied
		receipts[i] = receiptOf(r, msgs[i].ID)
		if first == nil {
			first = receipts[i].Err
		}
	}
	if stored {
		t.out.Notify()
	}
	return receipts, first
}

// receiptOf converts an inbox's result to a publish receipt.
func receiptOf(r dedup.Result, id string) broker.Receipt {
	switch r.Outcome {
	case dedup.Applied:
		return broker.Receipt{Verdict: broker.Stored}
	case dedup.Duplicate:
		return broker.Receipt{Verdict: broker.Duplicate}
	case dedup.InFlight: // another transaction is storing this message, or an earlier message of its key failed
		return broker.Receipt{Verdict: broker.Refused, Err: broker.Errorf(broker.ErrBusy, r.Err, "publish %q to the outbox", id)}
	case dedup.Failed:
		// A failure that the message didn't cause, such as a full disk or a missing table,
		// must be retried.
		kind := broker.ErrUnavailable
		if errors.Is(r.Err, broker.ErrInvalid) {
			kind = broker.ErrInvalid
		}
		return broker.Receipt{Verdict: broker.Refused, Err: refusal{kind, fmt.Errorf("publish %q to the outbox: %w", id, r.Err)}}
	}
	return broker.Receipt{Err: broker.Errorf(broker.ErrUnknownOutcome, r.Err, "publish %q to the outbox", id)}
}

// refusal is an error with the text of cause, for which errors.Is matches only kind and not the
// errors that cause wraps.
type refusal struct{ kind, cause error }

func (r refusal) Error() string   { return r.cause.Error() }
func (r refusal) Is(e error) bool { return e == r.kind }
func (r refusal) Unwrap() error   { return nil }

// Limits reports only the delay, which the outbox provides. The destination's limits apply
// when the relay publishes.
func (t *through[T]) Limits() broker.Limits { return broker.Limits{Delay: broker.MaxDelay} }

func (t *through[T]) As(any) bool { return false }

func (t *through[T]) Close(context.Context) error {
	t.closed.Store(true)
	return nil
}
