package dedup

import (
	"context"
	"errors"
	"time"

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

// probeInterval is the shortest pause between two calls of ProbeOutbox.
const probeInterval = 25 * time.Millisecond

// A prober calls ProbeOutbox to detect new messages. It runs in one worker's goroutine,
// and only while that worker is idle. The relay therefore never uses more connections
// than it has workers.
type prober struct {
	store OutboxProber
	topic string
	last  int64
	pause time.Duration
}

// wait returns when the store has new messages, when wake receives, when ctx ends, or after d.
// A ProbeOutbox call in progress is cancelled by hard and not by ctx, because cancelling it
// closes its database connection.
func (p *prober) wait(ctx, hard context.Context, d time.Duration, wake <-chan struct{}) {
	end := time.Now().Add(d)
	for p.store != nil && time.Until(end) > p.pause {
		select {
		case <-time.After(p.pause):
		case <-wake:
			return
		case <-ctx.Done():
			return
		}
		began, previous := time.Now(), p.last
		probing, cancel := context.WithTimeout(hard, time.Second)
		sum, err := p.store.ProbeOutbox(probing, p.topic)
		cancel()
		if errors.Is(err, errors.ErrUnsupported) {
			p.store = nil
		}
		if err != nil {
			break // the next turn reports a lasting error
		}
		// A slow database is probed less often.
		p.last, p.pause = sum, min(max(probeInterval, 3*time.Since(began)), 10*probeInterval)
		if sum != 0 && sum != previous {
			return
		}
	}
	sleep.Until(ctx, time.Until(end), wake)
}
