package dedup

import (
	"context"
	"errors"
	"time"

	"github.com/onceline/onceline/dedup/internal/relayhub"
	"github.com/onceline/onceline/internal/sleep"
)

// OutboxProber is an [OutboxStore] that can detect new messages much more cheaply than by
// reading the outbox's rows. The PostgreSQL stores implement it. See [RelayOptions].Poll.
type OutboxProber interface {
	// ProbeOutbox returns a number that usually changes when messages are committed to the topic,
	// or zero if it finds none. A missed change only delays them until the next poll. The error
	// is [errors.ErrUnsupported] if the store has no such query.
	ProbeOutbox(ctx context.Context, topic string) (int64, error)
}

// ProbeOutbox implements [OutboxProber].
func (db *DB) ProbeOutbox(ctx context.Context, topic string) (int64, error) {
	if p, ok := db.SQLStore.(OutboxProber); ok {
		return p.ProbeOutbox(ctx, topic)
	}
	return 0, errors.ErrUnsupported
}

// poll wakes a relay whose store has no hub, until the group stops. It does so at each Poll, and
// when ProbeOutbox detects new messages. It probes only while the relay is idle, so the relay uses
// no more connections than it has workers.
func (x *relayRun) poll() {
	r := x.r
	store, _ := r.store.(OutboxProber)
	var last int64
	for pause := relayhub.CheckInterval; x.ctx.Err() == nil; x.wake() {
		end := time.Now().Add(r.o.Poll)
		for store != nil && r.poll <= 0 && time.Until(end) > pause && sleep.For(x.ctx, pause) {
			vacate := x.occupy()
			if vacate == nil {
				continue
			}
			// x.ctx doesn't cancel the query, because that would close its connection.
			began := time.Now()
			probing, cancel := context.WithTimeout(x.hard, time.Second)
			sum, err := store.ProbeOutbox(probing, r.topic)
			cancel()
			vacate()
			if errors.Is(err, errors.ErrUnsupported) {
				store = nil
			}
			if err != nil {
				break // the next turn reports a lasting error
			}
			if sum != 0 && sum != last {
				x.wake()
			}
			// A slow database is probed less often.
			last, pause = sum, min(max(relayhub.CheckInterval, 3*time.Since(began)), 10*relayhub.CheckInterval)
		}
		sleep.For(x.ctx, time.Until(end))
	}
}

// occupy takes the place of a worker until vacate is called. If the relay isn't idle, it returns nil.
func (x *relayRun) occupy() (vacate func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.workers > 0 {
		return nil
	}
	x.workers++
	woken := x.woken
	return func() {
		if !x.leave(woken) {
			x.start(x.work)
		}
	}
}
