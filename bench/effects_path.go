package main

import (
	"context"
	"database/sql"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// endToEndRow runs the whole path at once: writers commit an order and its message, a relay
// publishes it, and consumers write an invoice in one transaction per message.
var endToEndRow = effectRow{name: "end-to-end", title: "From commit to effect, 8 writers and 8 workers", metric: receiveRate, rtt: near,
	onceline: endToEnd, byHand: endToEndByHand}

const (
	pathMessages = 4000
	pathWorkers  = 8 // writers, and also consumers
)

// timePath measures messages per second from the producer's commit to the
// consumer's effect. It starts pathWorkers goroutines that call write to commit
// orders, and runs loops, which are the relays and consumers. It then checks
// that each order has exactly one invoice.
func (t *effectTrial) timePath(ctx context.Context, write func(context.Context, broker.Message) error, applied *atomic.Int64, loops ...func(context.Context) error) (float64, error) {
	n := t.count(pathMessages)
	var next atomic.Int64
	writer := func(ctx context.Context) (err error) {
		for i := int(next.Add(1)); i <= n && err == nil; i = int(next.Add(1)) {
			err = write(ctx, t.message(i, 1000))
		}
		return err
	}
	rate, err := t.timed(ctx, n, applied.Load, append(loops, slices.Repeat([]func(context.Context) error{writer}, pathWorkers)...)...)
	if err != nil {
		return 0, err
	}
	return rate, t.checkInvoices(ctx, n)
}

func endToEnd(ctx context.Context, t *effectTrial) (float64, error) {
	loops, _, err := t.relays(ctx)
	if err != nil {
		return 0, err
	}
	receiver, err := broker.Subscribe(ctx, t.conn, t.entity)
	if err != nil {
		return 0, err
	}
	handler := dedup.Handler(dedup.New(t.db, "billing", dedup.Options{}), func(ctx context.Context, tx *sql.Tx, d *broker.Delivery) error {
		_, err := tx.ExecContext(ctx, t.sql.addInvoice, d.ID)
		return err
	})
	var applied atomic.Int64
	consume := func(ctx context.Context) error {
		return broker.Consume(ctx, receiver, func(ctx context.Context, d *broker.Delivery) error {
			err := handler(ctx, d)
			if err == nil {
				applied.Add(1)
			}
			return err
		}, broker.ConsumeOptions{Workers: pathWorkers})
	}
	outbox := dedup.NewOutbox(t.db, t.entity.Topic, dedup.OutboxOptions{})
	return t.timePath(ctx, func(ctx context.Context, m broker.Message) error {
		return outbox.InTx(ctx, func(tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, t.sql.addOrder, m.ID); err != nil {
				return err
			}
			return outbox.AddTx(ctx, tx, m)
		})
	}, &applied, append(loops, consume)...)
}

func endToEndByHand(ctx context.Context, t *effectTrial) (float64, error) {
	consumer, err := t.js.CreateConsumer(ctx, t.entity.Topic, jetstream.ConsumerConfig{Durable: "hand", MaxAckPending: window})
	if err != nil {
		return 0, err
	}
	deliveries := make(chan jetstream.Msg, 2*window)
	running, err := consumer.Consume(func(m jetstream.Msg) { deliveries <- m })
	if err != nil {
		return 0, err
	}
	defer running.Stop()
	var sent, applied atomic.Int64
	apply := func(ctx context.Context, m jetstream.Msg) error {
		if _, err := t.applyByHand(ctx, []jetstream.Msg{m}); err != nil {
			return err
		}
		applied.Add(1)
		return m.Ack()
	}
	worker := func(ctx context.Context) (err error) {
		for err == nil {
			select {
			case m := <-deliveries:
				err = apply(ctx, m)
			case <-ctx.Done():
				return nil
			}
		}
		return err
	}
	return t.timePath(ctx, t.hand.order, &applied, append(slices.Repeat([]func(context.Context) error{worker}, pathWorkers), t.handRelay(&sent))...)
}
