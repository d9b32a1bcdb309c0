package onceline

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/failed"
	"github.com/onceline/onceline/internal/sleep"
)

const (
	// pollInterval is how often a replica looks for retries that other processes have scheduled.
	pollInterval = time.Second
	// leaseMargin is the time that a lease allows for recording the handler's result.
	leaseMargin = 5 * time.Second
	// queryTimeout limits one query or short transaction, in case the database is frozen.
	queryTimeout = 45 * time.Second
)

// pollRetries sets the alarms of all groups with one query, until ctx ends. It also resumes the
// consumers after an outage of the database.
func (s *Service) pollRetries(ctx context.Context, groups []*group) {
	for failing := false; ctx.Err() == nil; sleep.For(ctx, pollInterval) {
		err := s.setAlarms(ctx, 0, groups...)
		if err == nil {
			s.pauser.Resume()
		} else if !failing && ctx.Err() == nil {
			s.config.ErrorHook(fmt.Errorf("look for retries: %w", err))
		}
		failing = err != nil
	}
}

// setAlarms sets the alarm of each group to the time of its next retry. If that time has passed, it
// sets the alarm to go off after overdue.
func (s *Service) setAlarms(ctx context.Context, overdue time.Duration, groups ...*group) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	names := make([]string, len(groups))
	for i, g := range groups {
		names[i] = g.consumer
	}
	next, err := s.table.NextDue(ctx, names...)
	for _, g := range groups {
		if wait, ok := next[g.consumer]; ok && wait > 0 {
			g.retries.set(wait)
		} else if ok {
			g.retries.set(overdue)
		}
	}
	return err
}

// runRetries makes the attempts of the group's stored messages when they are due, until ctx ends.
func (g *group) runRetries(ctx context.Context) {
	handling, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	limits := []semaphore{newSemaphore(g.workers / 2)}
	if !g.external {
		limits = append(limits, g.s.shares.retries, g.s.shares.handlers)
	}
	var attempts sync.WaitGroup
	for g.retries.wait(ctx) {
		row, release, err := g.takeRow(ctx, limits)
		if row != nil {
			g.retries.set(0)
			attempts.Go(func() {
				defer release()
				if err == nil {
					g.attemptStored(handling, row)
				} else { // give up the lease, in case it was committed
					g.recordResult(handling, row, failed.Result{})
				}
				g.retries.set(0) // the next message of its key may be due now
			})
		}
		if err != nil && ctx.Err() == nil {
			g.s.config.ErrorHook(fmt.Errorf("%s: begin a retry: %w", g.consumer, err))
		}
	}
	defer time.AfterFunc(drainTimeout, cancel).Stop()
	drained := make(chan struct{})
	go func() { attempts.Wait(); close(drained) }()
	sleep.Until(context.Background(), drainTimeout+closeTimeout, drained) // a handler may ignore its context
}

// takeRow waits for the limits, and then leases a due row. The caller must call release after the
// row's attempt. If no row is due, takeRow sets the alarm and returns nil. A row with an error may
// or may not be leased.
func (g *group) takeRow(ctx context.Context, limits []semaphore) (row *failed.Row, release func(), err error) {
	releaseLimits, err := acquire(ctx, limits...)
	if err != nil {
		return nil, nil, err
	}
	release = releaseLimits
	err = g.s.shares.table.do(ctx, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		interrupted := g.s.shares.interrupted
		alone := interrupted.tryAcquire()
		if row, err = g.s.table.Take(ctx, g.consumer, alone, g.lease); row != nil && row.Starts > 1 {
			release = func() { interrupted.release(); releaseLimits() }
		} else if alone {
			interrupted.release()
		}
		if row != nil || err != nil {
			return err
		}
		return g.s.setAlarms(ctx, contentionDelay, g)
	})
	if row == nil {
		release()
	}
	return row, release, err
}

// lease returns the time after which a row is due again if its attempt records no result.
func (g *group) lease(row *failed.Row) time.Duration {
	if row.Starts > 1 {
		return max(g.timeout+leaseMargin, g.backoff.Pause(row.Attempts+row.Starts, nil))
	}
	return g.timeout + leaseMargin
}

var errInterrupted = errors.New("the last attempts ended without a result; the event may crash or hang the process")

// attemptStored makes the attempt of a leased row, and records its result.
func (g *group) attemptStored(ctx context.Context, row *failed.Row) {
	// One interruption proves nothing, because a crash interrupts all messages in flight.
	if interruptions := row.Starts - 1; interruptions > 1 && row.Attempts+interruptions >= g.maxAttempts {
		g.recordResult(ctx, row, failed.Result{Err: errInterrupted, Attempts: row.Attempts + interruptions, Dead: true})
		return
	}
	a := &attempt{row: row}
	var err error
	if !g.external {
		err = g.applyStored(a.attach(ctx), &broker.Delivery{Message: broker.Message{ID: row.ID}})
	} else if err = g.callHandler(a.attach(ctx), nil); err == nil {
		g.record(ctx, row, func(ctx context.Context, tx *sql.Tx) error { return g.s.table.Finish(ctx, tx, row) })
	}
	switch failure := a.failure(ctx, err); {
	case err == nil:
		g.stats.countSuccess(a)
	case failure != nil:
		g.recordResult(ctx, row, g.resultOf(row, failure))
	default:
		g.s.config.ErrorHook(fmt.Errorf("%s: event %q: the attempt was abandoned, and does not count: %w", g.consumer, row.ID, err))
		g.recordResult(ctx, row, failed.Result{Delay: pollInterval})
	}
}

func (g *group) recordResult(ctx context.Context, row *failed.Row, result failed.Result) {
	if g.record(ctx, row, func(ctx context.Context, tx *sql.Tx) error { return g.s.table.Record(ctx, tx, row, result) }) {
		g.announce(row, result)
		g.retries.set(result.Delay)
	}
}

// record commits the end of an attempt, even if ctx has ended, and reports whether it did. It keeps
// trying through an outage of the database, until the service stops.
func (g *group) record(ctx context.Context, row *failed.Row, end func(context.Context, *sql.Tx) error) bool {
	for try, ambiguous := 1, false; ; try++ {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		err := g.s.shares.table.do(ctx, func() error {
			return g.s.table.Transact(ctx, func(tx *sql.Tx) error { return end(ctx, tx) })
		})
		cancel()
		if err == nil || ambiguous && errors.Is(err, failed.ErrLeaseLost) { // an earlier try has ended the lease
			return true
		}
		ambiguous = ambiguous || errors.Is(err, dedup.ErrCommitUnknown)
		if try == 1 {
			g.s.config.ErrorHook(fmt.Errorf("%s: event %q: record the attempt's result: %w", g.consumer, row.ID, err))
		}
		if errors.Is(err, failed.ErrLeaseLost) || !sleep.For(g.s.stopping, broker.Backoff{Max: pollInterval}.Pause(try, nil)) {
			return false
		}
	}
}

// alarm wakes one goroutine at the earliest of the times that it was set to.
type alarm struct {
	changed chan struct{}

	mu sync.Mutex
	at time.Time // zero if the alarm is not set
}

func (a *alarm) set(after time.Duration) {
	if after > 2*pollInterval { // a later poll sets it, if the row is still there
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at := time.Now().Add(after); a.at.IsZero() || at.Before(a.at) {
		a.at = at
		select {
		case a.changed <- struct{}{}:
		default:
		}
	}
}

// wait blocks until the alarm goes off, and clears it. It returns false if ctx ends.
func (a *alarm) wait(ctx context.Context) bool {
	for {
		left := time.Hour
		a.mu.Lock()
		if !a.at.IsZero() {
			if left = time.Until(a.at); left <= 0 {
				a.at = time.Time{}
			}
		}
		a.mu.Unlock()
		if left <= 0 || !sleep.Until(ctx, left, a.changed) {
			return ctx.Err() == nil
		}
	}
}
