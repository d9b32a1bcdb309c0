package onceline

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/engine"
	"github.com/onceline/onceline/internal/failed"
)

// Handle makes group receive every event of the topic, and commits the effect of f once for each
// ID. Replicas share the events of a group. Call it before [Service.Run], which returns
// [broker.ErrInvalid] if the group's name or an option is invalid. Never rename a group.
//
// f must write only through tx, and must not commit or roll it back. It may run more than once, but
// only one run commits. Its result decides what happens next:
//
//   - nil commits tx, including the events that f has published.
//   - [broker.Postpone] retries the event after the delay, without counting an attempt.
//   - [broker.Poison] makes it a dead letter, as does a body that can't be decoded.
//   - Any other error, or a panic, is a failed attempt.
func (t *Topic[T]) Handle(group string, f func(ctx context.Context, tx *sql.Tx, e Event[T]) error, options ...HandlerOption) {
	t.addGroup(group, f, false, options)
}

// HandleExternal is like [Topic.Handle] for an effect outside the database, such as an HTTP call.
// No transaction or connection is held while f runs.
//
// If the process stops after the effect and before its success is recorded, f runs again. Pass
// idempotencyKey to the other system, so that it can ignore the repeat. The key has 32 hexadecimal
// digits, and depends only on the topic, the group and the event's ID.
func (t *Topic[T]) HandleExternal(group string, f func(ctx context.Context, idempotencyKey string, e Event[T]) error, options ...HandlerOption) {
	call := func(ctx context.Context, _ *sql.Tx, e Event[T]) error {
		sum := sha256.Sum256([]byte(failed.Consumer(t.name, group) + "/" + e.ID))
		return f(ctx, hex.EncodeToString(sum[:16]), e)
	}
	if f == nil {
		call = nil
	}
	t.addGroup(group, call, true, options)
}

func (t *Topic[T]) addGroup(name string, f func(context.Context, *sql.Tx, Event[T]) error, external bool, options []HandlerOption) {
	if t.invalid != nil {
		return
	}
	g := &group{name: name, entity: t.s.link.profile.entity(t.name, name, t.settings)}
	if t.settings.idFrom != nil {
		g.idFrom = t.readID
	}
	settings := t.s.defaults
	for _, apply := range options {
		apply(&settings)
	}

	_ = t.s.declare(fmt.Sprintf("group %q of %s", name, t.name), func() error { // Run returns the error
		switch {
		case f == nil:
			return invalidf("the handler is nil")
		case external && settings.groupCommit:
			return invalidf("GroupCommit needs a handler with a transaction")
		case slices.ContainsFunc(t.shared.groups, func(other *group) bool { return strings.EqualFold(other.name, name) }):
			return invalidf("it has two handlers; give each its own group")
		}
		if err := cmp.Or(checkName(name, groupName), settings.validate()); err != nil {
			return err
		}
		apply := func(ctx context.Context, tx *sql.Tx, m broker.Message, attempt int) error {
			e, err := t.decode(m, attempt)
			if err != nil {
				return err
			}
			return f(ctx, tx, e)
		}
		g.settings = settings
		g.handler = &engine.Handler{Apply: t.s.telemetry.traced(g.entity, apply), External: external, MaxAttempts: settings.maxAttempts, Backoff: settings.backoff, Timeout: settings.timeout}
		t.shared.groups = append(t.shared.groups, g)
		return nil
	})
}

// readID calls the function of [IDFrom]. That happens before the message can be stored, so a panic
// would otherwise crash every replica, without ever counting as an attempt.
func (t *Topic[T]) readID(m *broker.Message) string {
	defer func() {
		if v := recover(); v != nil {
			t.s.config.ErrorHook(fmt.Errorf("%s: IDFrom panicked on message %q: %v", t.name, m.ID, v))
		}
	}()
	return t.settings.idFrom(m)
}

func (t *Topic[T]) decode(m broker.Message, attempt int) (Event[T], error) {
	e := Event[T]{ID: m.ID, Key: m.Key, Attempt: attempt}
	// The reserved headers describe this delivery. They would misroute an event that is published again.
	e.Headers = slices.DeleteFunc(slices.Clone(m.Headers), func(h broker.Header) bool { return strings.HasPrefix(h.Key, broker.ReservedPrefix) })
	var target any = &e.Value
	if t.settings.hasCodec {
		target = decodeTarget(&e.Value)
	}
	if err := t.settings.unmarshal(m.Body, target); err != nil {
		return e, broker.Poison(fmt.Errorf("decode the body as %T: %w", e.Value, err))
	}
	return e, nil
}
