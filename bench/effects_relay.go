package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

var relayRows = []effectRow{
	relayRow("relay", "Relay, no keys", near, relayLoad{}),
	relayRow("relay-keys", "Relay, 1,000 keys", near, relayLoad{keys: 1000}),
	relayRow("relay-far", "Relay, 1,000 keys", far, relayLoad{keys: 1000}),
	relayRow("relay-delayed", "Relay, 1,000 keys, behind delayed rows", near, relayLoad{keys: 1000, delayed: true}),
	{name: "relay-latency", title: "Median time from a commit to the broker, idle relay", metric: latency, rtt: near, onceline: relayLatency},
}

// A relayLoad describes the messages that wait in the outbox at the start of a relay benchmark.
type relayLoad struct {
	keys    int
	delayed bool // rows that are due in three days precede the backlog
}

const relayBacklog = 60_000

func relayRow(name, title string, rtt time.Duration, l relayLoad) effectRow {
	return effectRow{name: name, title: title, metric: publishRate, rtt: rtt, onceline: l.onceline, byHand: l.byHand}
}

func (l relayLoad) delayedRows(t *effectTrial) int {
	if l.delayed {
		return t.effects.delayed
	}
	return 0
}

// relays creates as many relays as the -relays flag specifies, with default
// options. It returns their Run methods, and a function that returns how many
// messages they have sent in total.
func (t *effectTrial) relays(ctx context.Context) (loops []func(context.Context) error, sent func() int64, err error) {
	var relays []*dedup.Relay
	for range t.effects.relays {
		to, err := t.conn.OpenPublisher(ctx, t.entity.Topic)
		if err != nil {
			return nil, nil, err
		}
		r := dedup.NewRelay(t.db, t.entity.Topic, to, dedup.RelayOptions{})
		relays, loops = append(relays, r), append(loops, r.Run)
	}
	return loops, func() (n int64) {
		for _, r := range relays {
			n += int64(r.Stats().Sent())
		}
		return n
	}, nil
}

// fillOutbox adds n messages to the outbox. Their numbers start at first.
func (t *effectTrial) fillOutbox(ctx context.Context, first, n, keys int, notBefore time.Time) error {
	outbox := dedup.NewOutbox(t.db, t.entity.Topic, dedup.OutboxOptions{})
	for end := first + n; first < end; {
		var batch []broker.Message
		for ; first < end && len(batch) < 1024; first++ {
			m := t.message(first, keys)
			m.NotBefore = notBefore
			batch = append(batch, m)
		}
		if err := outbox.InTx(ctx, func(tx *sql.Tx) error { return outbox.AddTx(ctx, tx, batch...) }); err != nil {
			return err
		}
	}
	return nil
}

// fillDelayed adds n rows that are due in three days to an empty outbox. It adds a thousand through
// the outbox and copies them with SQL, which is several times faster.
func (t *effectTrial) fillDelayed(ctx context.Context, first, n, keys int) error {
	const columns = "topic, lane, hash, at, id, key, meta, body, due, added"
	originals := min(n, 1000)
	if err := t.fillOutbox(ctx, first, originals, keys, time.Now().Add(72*time.Hour)); err != nil {
		return err
	}
	copied, err := t.pool.Exec(ctx, "INSERT INTO onceline_outbox ("+columns+") SELECT "+columns+
		" FROM generate_series(1, $1::int) i JOIN onceline_outbox ON seq = i % 1000 + 1", n-originals)
	if err == nil && copied.RowsAffected() != int64(n-originals) {
		return fmt.Errorf("copied %d delayed rows instead of %d", copied.RowsAffected(), n-originals)
	}
	return err
}

func (l relayLoad) onceline(ctx context.Context, t *effectTrial) (float64, error) {
	n := t.count(relayBacklog)
	loops, sent, err := t.relays(ctx)
	err = errors.Join(err, t.fillDelayed(ctx, n, l.delayedRows(t), l.keys), t.fillOutbox(ctx, 0, n, l.keys, time.Time{}))
	if err == nil {
		_, err = t.pool.Exec(ctx, "VACUUM ANALYZE onceline_outbox")
	}
	if err != nil {
		return 0, err
	}
	rate, err := t.timed(ctx, n, sent, loops...)
	return rate, errors.Join(err, t.checkStream(ctx, n))
}

const handOutboxTable = `CREATE TABLE outbox (id bigserial PRIMARY KEY, due timestamptz NOT NULL DEFAULT now(), key text NOT NULL, body bytea NOT NULL);
	CREATE INDEX ON outbox (due, id)`

func (l relayLoad) byHand(ctx context.Context, t *effectTrial) (float64, error) {
	n, body := t.count(relayBacklog), make([]byte, t.size)
	exec := func(query string, args ...any) error {
		_, err := t.pool.Exec(ctx, query, args...)
		return err
	}
	const fill = `INSERT INTO outbox (due, key, body) SELECT now() + $1::int * interval '1 day', coalesce((i % nullif($2::int, 0))::text, ''), $3::bytea
		FROM generate_series(1, $4::int) i`
	if err := errors.Join(exec(handOutboxTable), exec(fill, 3, l.keys, body, l.delayedRows(t)), exec(fill, 0, l.keys, body, n), exec("VACUUM ANALYZE outbox")); err != nil {
		return 0, err
	}
	var sent atomic.Int64
	rate, err := t.timed(ctx, n, sent.Load, t.handRelay(&sent))
	return rate, errors.Join(err, t.checkStream(ctx, n))
}

// handRelay returns a hand-written relay loop. The loop needs three database
// round trips for 1,000 rows, and publishes them all before it waits for a
// confirmation. It polls every 10 ms. Unlike Onceline's relay, it can reorder
// the messages of a key if a publish fails, and it resends a message even after
// the broker's dedup window has expired.
func (t *effectTrial) handRelay(sent *atomic.Int64) func(context.Context) error {
	return func(ctx context.Context) error {
		for ctx.Err() == nil {
			var futures []jetstream.PubAckFuture
			err := pgx.BeginFunc(ctx, t.pool, func(tx pgx.Tx) error {
				var id int64
				var key string
				var body []byte
				rows, _ := tx.Query(ctx, `WITH batch AS (DELETE FROM outbox WHERE ctid = ANY (ARRAY(
					SELECT ctid FROM outbox WHERE due <= now() ORDER BY due, id LIMIT 1000 FOR UPDATE SKIP LOCKED)) RETURNING id, key, body)
					SELECT * FROM batch ORDER BY id`)
				_, err := pgx.ForEachRow(rows, []any{&id, &key, &body}, func() error {
					header := nats.Header{jetstream.MsgIDHeader: {strconv.FormatInt(id, 10)}}
					if key != "" {
						header.Set("key", key)
					}
					future, err := t.js.PublishMsgAsync(&nats.Msg{Subject: t.entity.Topic, Header: header, Data: body})
					futures = append(futures, future)
					return err
				})
				for i := 0; i < len(futures) && err == nil; i++ {
					select {
					case <-futures[i].Ok():
					case err = <-futures[i].Err():
					case <-ctx.Done():
						err = ctx.Err()
					}
				}
				return err
			})
			if err != nil {
				return err
			}
			if sent.Add(int64(len(futures))); len(futures) == 0 {
				time.Sleep(10 * time.Millisecond)
			}
		}
		return nil
	}
}

// relayLatency measures from the return of a commit to the broker's confirmation. The outbox
// doesn't wake the relay, as if it were in another process.
func relayLatency(ctx context.Context, t *effectTrial) (float64, error) {
	loops, sent, err := t.relays(ctx)
	if err = errors.Join(err, t.setDelays(true)); err != nil {
		return 0, err
	}
	ctx, stop := startLoops(ctx, loops...)
	var millis []float64
	for i := 0; i < 31 && err == nil; i++ {
		time.Sleep(50*time.Millisecond + rand.N(100*time.Millisecond))
		err = t.fillOutbox(ctx, i, 1, 1, time.Time{})
		committed := time.Now()
		for err == nil && sent() <= int64(i) && ctx.Err() == nil {
			time.Sleep(200 * time.Microsecond)
		}
		millis = append(millis, time.Since(committed).Seconds()*1000)
	}
	return median(millis), errors.Join(err, stop(), t.setDelays(false))
}
