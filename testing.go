package onceline

import (
	"context"
	"fmt"
	"math"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// TestHandler returns the handler of a group with its inbox, for unit tests and package brokertest.
// It needs no [Service.Run]. It returns the handler's errors instead of storing the event, so the
// test decides about retries. If the group has no valid handler, it returns [broker.ErrInvalid].
func (t *Topic[T]) TestHandler(group string) broker.Handler {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.invalid == nil {
		for _, g := range t.shared.groups {
			if g.name == group {
				return g.testHandler(t.s.engine)
			}
		}
	}
	err := broker.Errorf(broker.ErrInvalid, t.s.invalid, "onceline: group %q of %s has no handler", group, t.name)
	return func(context.Context, *broker.Delivery) error { return err }
}

// TestPublished returns the events that committed transactions have published to the topic, oldest
// first and with any copies. It reads the outbox, so it is for tests that don't call [Service.Run].
// NotBefore is set for the events that are still delayed.
func (t *Topic[T]) TestPublished(ctx context.Context) ([]Event[T], error) {
	if t.invalid != nil {
		return nil, t.invalid
	}
	rows, err := t.s.db.ListOutbox(ctx, dedup.OutboxQuery{Topic: t.name, Limit: math.MaxInt32})
	if err != nil {
		return nil, err
	}
	events := make([]Event[T], len(rows))
	for i, row := range rows {
		m, err := t.s.db.OutboxMessage(ctx, t.name, row.Seq)
		if err == nil {
			events[i], err = t.decode(m, 0)
		}
		if err != nil {
			return nil, fmt.Errorf("onceline: read event %q of %s: %w", row.ID, t.name, err)
		}
		if row.Status == dedup.RowDelayed {
			events[i].NotBefore = row.Due
		}
	}
	return events, nil
}
