package onceline

import (
	"context"
	"errors"

	"github.com/onceline/onceline/broker"
	brokerotel "github.com/onceline/onceline/broker/otel"
	"github.com/onceline/onceline/internal/engine"
	"github.com/onceline/onceline/internal/warning"
)

func (r *run) startGroup(ctx context.Context, conn broker.Conn, g *group) {
	r.start(func() error {
		return r.consume(ctx, conn, g, g.entity, g.engine.HandleDelivery, g.engine.Workers, r.telemetry.stores.Rebalances(g.Consumer()))
	})
	if g.entity.DeadLetter != "" {
		r.start(func() error { return r.consume(ctx, conn, g, g.entity.DeadLetters(), g.engine.CollectDeadLetter, 1) })
	}
	if r.link.profile.NoBacklog { // OncelineBacklogUnknown would always fire
		return
	}
	live := g.entity
	live.DeadLetter = "" // the table has the dead letters
	r.start(func() error {
		return r.telemetry.brokers.WatchBacklog(ctx, conn, live, brokerotel.BacklogOptions{ErrorHook: func(err error) {
			if !errors.Is(err, broker.ErrUnsupported) {
				r.report(err)
			}
		}})
	})
}

func (r *run) consume(ctx context.Context, conn broker.Conn, g *group, e broker.Entity, h broker.Handler, workers int, options ...broker.ReceiverOption) error {
	var receiver broker.Receiver
	err := r.setUp(ctx, "subscribe to "+e.Topic, func(ctx context.Context) (err error) {
		receiver, err = g.router.subscribe(ctx, conn, e, options...)
		return err
	})
	if err != nil {
		return err
	}
	defer func() { r.report(closeInTime(receiver)) }()
	if e == g.entity {
		g.subscribed.Store(true)
		defer g.subscribed.Store(false)
		g.gate.SetSubscribed(true)
		defer g.gate.SetSubscribed(false)
	}
	return broker.Consume(ctx, receiver, g.router.withFinalKey(e, h), r.consumeOptions(g, workers))
}

func (r *run) consumeOptions(g *group, workers int) broker.ConsumeOptions {
	o := broker.ConsumeOptions{
		Workers:      workers,
		Unordered:    g.settings.noKeyOrder && !g.entity.Ordered, // an ordered entity may need a key's acks in order
		Pauser:       &r.engine.Pauser,
		MaxOutage:    broker.MaxDelay, // a message is postponed only if it can't be stored, which must never dead-letter it
		DrainTimeout: engine.DrainTimeout,
		ErrorHook:    warning.About{Topic: g.entity.Topic, Group: g.name}.Hook(r.report),
	}
	if g.engine.IsLimited() { // waiting for a limit is no hanging handler
		o.HandlerTimeout = broker.MaxDelay
	}
	return o
}
