package pipeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// Database returns a sink that writes to the pipeline's own store. At each checkpoint it
// calls apply with the output, in order, and with the checkpoint's transaction. Output,
// offsets and state are committed together, so no output can be lost.
//
// The output stays in memory until the checkpoint; Options.MaxOutput and MaxInput limit
// it. apply is called again if the transaction is retried, so it must have no effects
// outside the transaction.
func Database[T any](apply func(ctx context.Context, tx T, msgs []Output) error) Sink[T] {
	return &inStore[T]{kind: "database", apply: apply, committed: func() {}, closed: func(context.Context) error { return nil }}
}

// Outbox returns a sink for brokers without transactions. It adds the output to the
// outbox of the pipeline's own store, in the checkpoint's transaction. Run a
// [dedup.Relay] for each topic, in any process, to publish it.
//
// Messages keep their IDs, and are published at least once and in order per key. The
// broker's dedup window or the consumer's inbox removes duplicates.
func Outbox[T any](d dedup.OutboxDriver[T], o dedup.OutboxOptions) Sink[T] {
	outboxes := map[string]*dedup.Outbox[T]{}
	var used []*dedup.Outbox[T] // the outboxes that the current checkpoint wrote to
	return &inStore[T]{
		kind: "outbox",
		apply: func(ctx context.Context, tx T, msgs []Output) error {
			used = used[:0]
			var topics []string // sorted, so that all transactions lock in the same order
			byTopic := map[string][]broker.Message{}
			for i := range msgs {
				topic := msgs[i].Topic
				if topic == "" {
					return broker.Errorf(broker.ErrInvalid, nil, "message %q has no topic", msgs[i].ID)
				}
				if byTopic[topic] == nil {
					topics = append(topics, topic)
				}
				byTopic[topic] = append(byTopic[topic], msgs[i].Message)
			}
			slices.Sort(topics)
			for _, topic := range topics {
				out := outboxes[topic]
				if out == nil {
					out = dedup.NewOutbox(d, topic, o)
					outboxes[topic] = out
				}
				if err := out.AddTx(ctx, tx, byTopic[topic]...); err != nil {
					return err
				}
				used = append(used, out)
			}
			return nil
		},
		committed: func() {
			for _, out := range used {
				out.Notify()
			}
		},
		closed: func(ctx context.Context) error {
			var first error
			for _, out := range outboxes {
				if err := out.Close(ctx); err != nil && first == nil {
					first = err
				}
			}
			clear(outboxes)
			return first
		},
	}
}

// inStore is a sink that writes to the database that stores the checkpoints. It buffers the
// output, and its Record method writes that output in the checkpoint's transaction.
type inStore[T any] struct {
	kind      string
	apply     func(ctx context.Context, tx T, msgs []Output) error
	committed func()
	closed    func(ctx context.Context) error
	msgs      []Output
}

func (s *inStore[T]) Kind() string                                    { return s.kind }
func (s *inStore[T]) InStore() bool                                   { return true }
func (s *inStore[T]) Check(time.Duration) error                       { return nil }
func (s *inStore[T]) Open(context.Context, []byte) ([]byte, error)    { s.msgs = nil; return nil, nil }
func (s *inStore[T]) Prepare(context.Context) (token []byte, _ error) { return nil, nil }
func (s *inStore[T]) Abort(context.Context) error                     { s.msgs = nil; return nil }

// Recover always fails, because this sink issues no tokens.
func (s *inStore[T]) Recover(context.Context, []byte) (Fate, error) {
	return FateOpen, broker.Errorf(broker.ErrInvalid, nil, "a sink of kind %s has no prepared output to recover", s.kind)
}

func (s *inStore[T]) Write(_ context.Context, msgs []Output) error {
	s.msgs = append(s.msgs, msgs...)
	return nil
}

func (s *inStore[T]) Record(ctx context.Context, tx T) error {
	if len(s.msgs) == 0 {
		return nil
	}
	if err := catchPanic(func() error { return s.apply(ctx, tx, s.msgs) }); err != nil {
		return fmt.Errorf("%s sink: %w", s.kind, err)
	}
	return nil
}

func (s *inStore[T]) Commit(context.Context) (Fate, error) {
	s.msgs = nil
	s.committed()
	return FateCommitted, nil
}

func (s *inStore[T]) Close(ctx context.Context) error {
	s.msgs = nil
	return s.closed(ctx)
}
