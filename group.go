package onceline

import (
	"cmp"
	"context"
	"database/sql"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	dedupotel "github.com/onceline/onceline/dedup/otel"
	"github.com/onceline/onceline/internal/engine"
	"github.com/onceline/onceline/internal/failed"
)

// group is a declared consumer group.
type group struct {
	name     string
	entity   broker.Entity
	idFrom   func(*broker.Message) string // may be nil
	settings handlerSettings
	handler  *engine.Handler
	gate     engine.Gate // may be nil

	engine     *engine.Group // nil until Run is called
	subscribed atomic.Bool
}

// addToEngine completes a group when Run begins.
func (g *group) addToEngine(s *Service) {
	settings := engine.Settings{
		Topic:         g.entity.Topic,
		Name:          g.name,
		Handlers:      []*engine.Handler{g.handler},
		Gate:          g.gate,
		GroupCommit:   g.settings.groupCommit,
		HoldKey:       g.settings.holdKey,
		NoKeyOrder:    g.settings.noKeyOrder,
		Workers:       g.settings.workers,
		MaxConcurrent: g.settings.maxConcurrent,
		RateLimit:     g.settings.rateLimit,
		Took:          s.telemetry.stores.Took(dedupotel.Inbox, g.Consumer()),
	}
	if g.idFrom != nil {
		settings.Identify = g.identify
	}
	g.engine = s.engine.AddGroup(settings)
}

// Consumer returns the name of the group's inbox. It implements [dedupotel.Counted].
func (g *group) Consumer() string { return failed.Consumer(g.entity.Topic, g.name) }

// Stats implements [dedupotel.Counted].
func (g *group) Stats() dedup.Stats { return g.engine.Stats() }

// identify applies [IDFrom] to a message that doesn't come from the group's receiver.
func (g *group) identify(m *broker.Message) {
	if g.idFrom != nil {
		m.ID = cmp.Or(g.idFrom(m), m.ID)
	}
}

// testHandler implements [Topic.TestHandler].
func (g *group) testHandler(e *engine.Engine) broker.Handler {
	return func(ctx context.Context, d *broker.Delivery) error {
		m := d.Message
		g.identify(&m)
		return e.TestAttempt(ctx, g.Consumer(), g.handler, m, max(d.Attempt.Number-1, 0))
	}
}

// applyFunc is the type of [engine.Handler].Apply.
type applyFunc = func(ctx context.Context, tx *sql.Tx, m broker.Message, attempt int) error

// traced returns a function that records the span and the metrics of each call of apply.
func (t *telemetry) traced(group broker.Entity, apply applyFunc) applyFunc {
	return func(ctx context.Context, tx *sql.Tx, m broker.Message, attempt int) error {
		traced := t.brokers.GroupHandler(group, func(ctx context.Context, _ *broker.Delivery) error { return apply(ctx, tx, m, attempt) })
		return traced(ctx, &broker.Delivery{Message: m, Attempt: broker.Attempt{Number: attempt, Trust: broker.Exact}})
	}
}
