package storetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// unreliable is a store that loses the response to every third commit. Half of those commits
// are applied.
type unreliable[T any] struct {
	dedup.PositionDriver[T]
	transactions atomic.Int64
}

func (u *unreliable[T]) Transact(ctx context.Context, f func(T) error) error {
	if n := u.transactions.Add(1); n%3 == 0 {
		return commitUnknown[T](n%2 == 0)(u.PositionDriver, ctx, f)
	}
	return u.PositionDriver.Transact(ctx, f)
}

// groupCommit handles concurrent messages, some of which fail in different ways, while commits lose
// their responses. Each of the other messages must succeed and have exactly one effect.
func groupCommit[T any](t *testing.T, s Setup[T]) {
	var grouped atomic.Int64
	o := quick
	o.Took = func(messages int, _ time.Duration) { grouped.Add(int64(messages - 1)) }
	type cancelKey struct{}
	var starting sync.WaitGroup // the round's handlers
	h := dedup.Handler(dedup.New[T](&unreliable[T]{PositionDriver: s.Driver}, "c", o), func(ctx context.Context, tx T, d *broker.Delivery) error {
		starting.Wait() // otherwise a store that never blocks can finish each message before the next one starts
		if err := s.Effect(ctx, tx, d.ID); err != nil {
			return err
		}
		switch d.Key {
		case "error":
			return errors.New("broken")
		case "panic":
			panic("broken")
		case "statement":
			return s.Bad(ctx, tx)
		case "cancel":
			ctx.Value(cancelKey{}).(context.CancelFunc)()
			return ctx.Err()
		}
		return nil
	}, dedup.GroupCommit(1))

	keys := []string{"a", "b", "cancel", "d", "e", "error", "f", "g", "panic", "q", "r", "statement", "t", "u"}
	var good []string
	for round := 0; grouped.Load() < 15; round++ { // the scheduler decides which messages share a group
		if round == 100 {
			t.Fatal("concurrent messages don't share transactions")
		}
		var handlers sync.WaitGroup
		starting.Add(len(keys))
		for i, key := range keys {
			d := &broker.Delivery{Message: broker.Message{ID: fmt.Sprint(round, "-", i), Key: key}}
			if len(key) == 1 {
				good = append(good, d.ID)
			}
			handlers.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				ctx = context.WithValue(ctx, cancelKey{}, cancel)
				starting.Done()
				var err error
				for postponed := true; postponed && ctx.Err() == nil; _, postponed = broker.Postponed(err) {
					err = h(ctx, d)
				}
				if (err == nil) != (len(key) == 1) {
					t.Errorf("message %s: %v", key, err)
				}
			})
		}
		handlers.Wait()
	}
	s.ledger(t, each(good...))
}
