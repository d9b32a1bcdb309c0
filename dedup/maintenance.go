package dedup

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/onceline/onceline/internal/sleep"
)

// Expirer is implemented by the SQL stores and by [Calls]. Expire deletes the markers or call
// records that are older than the window, and returns the number of rows that it deleted.
type Expirer interface {
	Expire(ctx context.Context) (int64, error)
}

// MaintenanceOptions configures [StartMaintenance].
type MaintenanceOptions struct {
	// Every is the longest pause between two maintenance runs. It is also the timeout of each
	// Expire call. Zero means an hour.
	Every time.Duration
	// ErrorHook gets each failure, after which the next run starts within a minute. Nil logs a
	// warning with slog.
	ErrorHook func(error)
}

// Maintenance expires old markers and call records in the background. Any number of processes
// may maintain one database.
type Maintenance struct {
	o      MaintenanceOptions
	cancel context.CancelFunc
	done   chan struct{}

	mu    sync.Mutex
	calls map[string]Expirer // by consumer
}

// StartMaintenance calls Expire on each of the given stores or Calls. It does so immediately,
// and then periodically until [Maintenance.Stop]. It is for stores that you construct yourself:
// [Open] does it for you.
func StartMaintenance(o MaintenanceOptions, targets ...Expirer) *Maintenance {
	if o.Every <= 0 {
		o.Every = time.Hour
	}
	if o.ErrorHook == nil {
		o.ErrorHook = func(err error) { slog.Warn("store maintenance failed", "error", err) }
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &Maintenance{o: o, cancel: cancel, done: make(chan struct{}), calls: map[string]Expirer{}}
	go m.run(ctx, slices.Clone(targets))
	return m
}

// Stop cancels the current run and waits for it to end. It may be called more than once.
func (m *Maintenance) Stop() {
	m.cancel()
	<-m.done
}

// addCalls adds c to the targets, so that its call records are expired from the
// next run on.
func (m *Maintenance) addCalls(c *Calls) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls[c.consumer] = c
}

func (m *Maintenance) run(ctx context.Context, targets []Expirer) {
	defer close(m.done)
	for {
		m.mu.Lock()
		all := slices.AppendSeq(slices.Clip(targets), maps.Values(m.calls))
		m.mu.Unlock()
		pause := m.o.Every
		for _, target := range all {
			if err := m.expire(ctx, target); err != nil && ctx.Err() == nil {
				m.o.ErrorHook(err)
				pause = min(pause, time.Minute)
			}
		}
		// The jitter spreads replicas that started together.
		if !sleep.For(ctx, pause-rand.N(pause/10+1)) {
			return
		}
	}
}

// expire calls target.Expire with a deadline, so that a half-open connection can't block the
// maintenance permanently. The stores delete in small transactions, so a run that times out
// keeps its progress.
func (m *Maintenance) expire(ctx context.Context, target Expirer) error {
	ctx, cancel := context.WithTimeout(ctx, m.o.Every)
	defer cancel()
	_, err := target.Expire(ctx)
	return err
}
