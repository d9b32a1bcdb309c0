package main

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// inboxRows are the workloads that measure how fast an inbox consumes a backlog.
// Onceline and the hand-written code each run eight transactions at a time. The
// effect of a message is one SQL statement, and both wait for its result.
var inboxRows = []effectRow{
	{name: "inbox", title: "Inbox, one message per transaction", metric: receiveRate, rtt: near,
		onceline: inbox(4000, inboxTransactions), byHand: inboxByHand(4000, 1)},
	{name: "inbox-groups", title: "Inbox with `GroupCommit`, against batches of 100", metric: receiveRate, rtt: near,
		onceline: inbox(30_000, 1000, dedup.GroupCommit(inboxTransactions)), byHand: inboxByHand(30_000, 100)},
}

const inboxTransactions = 8

// timeInbox publishes a backlog of n messages, runs the consumer loops, and
// returns their rate in messages per second. It also checks that each message
// produced exactly one invoice.
func (t *effectTrial) timeInbox(ctx context.Context, n int, applied *atomic.Int64, loops ...func(context.Context) error) (float64, error) {
	publisher, err := t.conn.OpenPublisher(ctx, t.entity.Topic)
	if err != nil {
		return 0, err
	}
	backlog := make([]broker.Message, n)
	for i := range backlog {
		backlog[i] = t.message(i, 0)
	}
	for part := range slices.Chunk(backlog, 1000) {
		if _, err := publisher.Publish(ctx, part...); err != nil {
			return 0, err
		}
	}
	rate, err := t.timed(ctx, n, applied.Load, loops...)
	if err != nil {
		return 0, err
	}
	return rate, t.checkInvoices(ctx, n)
}

func inbox(messages, workers int, options ...dedup.HandlerOption) measurement {
	return func(ctx context.Context, t *effectTrial) (float64, error) {
		receiver, err := broker.Subscribe(ctx, t.conn, t.entity)
		if err != nil {
			return 0, err
		}
		handler := dedup.Handler(dedup.New(t.db, "billing", dedup.Options{}), func(ctx context.Context, tx *sql.Tx, d *broker.Delivery) error {
			_, err := tx.ExecContext(ctx, t.sql.addInvoice, d.ID)
			return err
		}, options...)
		var applied atomic.Int64
		return t.timeInbox(ctx, t.count(messages), &applied, func(ctx context.Context) error {
			return broker.Consume(ctx, receiver, func(ctx context.Context, d *broker.Delivery) error {
				err := handler(ctx, d)
				if err == nil {
					applied.Add(1)
				}
				return err
			}, broker.ConsumeOptions{Workers: workers})
		})
	}
}

// inboxByHand returns a measurement of an inbox written directly with the
// database's driver and the NATS client. Each worker takes up to size waiting messages, and commits
// their markers and effects together. It sets no timeouts and no savepoints.
func inboxByHand(messages, size int) measurement {
	return func(ctx context.Context, t *effectTrial) (float64, error) {
		const prefetch = 4096
		consumer, err := t.js.CreateConsumer(ctx, t.entity.Topic, jetstream.ConsumerConfig{Durable: "hand", MaxAckPending: prefetch})
		if err != nil {
			return 0, err
		}
		deliveries := make(chan jetstream.Msg, 2*prefetch)
		receive := func(ctx context.Context) error {
			running, err := consumer.Consume(func(m jetstream.Msg) { deliveries <- m })
			if err == nil {
				<-ctx.Done()
				running.Stop()
			}
			return err
		}
		var applied atomic.Int64
		worker := func(ctx context.Context) (err error) {
			for err == nil {
				batch := takeWaiting(ctx, deliveries, size)
				if len(batch) == 0 {
					return nil
				}
				var fresh int
				if fresh, err = t.applyByHand(ctx, batch); err == nil {
					applied.Add(int64(fresh))
					for _, m := range batch {
						err = errors.Join(err, m.Ack())
					}
				}
			}
			return err
		}
		return t.timeInbox(ctx, t.count(messages), &applied, append(slices.Repeat([]func(context.Context) error{worker}, inboxTransactions), receive)...)
	}
}

// takeWaiting waits for one message, and adds those that have arrived already, up to size.
func takeWaiting(ctx context.Context, deliveries <-chan jetstream.Msg, size int) (batch []jetstream.Msg) {
	select {
	case m := <-deliveries:
		batch = append(batch, m)
	case <-ctx.Done():
		return nil
	}
	for len(batch) < size {
		select {
		case m := <-deliveries:
			batch = append(batch, m)
		default:
			return batch
		}
	}
	return batch
}

// applyByHand commits a batch, and returns the number of its messages that were new.
func (t *effectTrial) applyByHand(ctx context.Context, batch []jetstream.Msg) (int, error) {
	ids := make([]string, len(batch))
	for i, m := range batch {
		ids[i] = m.Headers().Get(jetstream.MsgIDHeader)
	}
	return t.hand.apply(ctx, ids)
}
