package onceline

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/dedup"
	dedupotel "github.com/onceline/onceline/dedup/otel"
	"github.com/onceline/onceline/internal/failed"
	"github.com/onceline/onceline/internal/sleep"
)

const (
	// startUpSuspects is the number of messages that [group.mayHaveCrashed] suspects by their age.
	startUpSuspects = 100
	// contentionDelay is the pause before another try at a message that another transaction has locked.
	contentionDelay = 100 * time.Millisecond
)

// group handles the messages of one consumer group. A delivery is acked once its marker is
// committed, either with the handler's effect or with a row in the table of failed messages.
type group struct {
	handlerSettings
	s              *Service
	name, consumer string
	entity         broker.Entity
	external       bool
	idFrom         func(*broker.Message) string // may be nil
	subscribed     atomic.Bool

	// These handlers find their [attempt] in the context.
	traced      broker.Handler // the user's handler
	applyNew    broker.Handler // commits the marker and the effect
	applyStored broker.Handler // commits the end of the row and the effect
	addRow      broker.Handler // commits the marker and the row

	inFlight sync.Map     // maps the dedup.Marker of each delivery to its *failed.Row
	suspects atomic.Int64 // the messages that were stored before their first attempt
	retries  alarm
	stats    groupStats
}

// init completes a group whose settings are valid.
func (g *group) init(handler func(context.Context, *sql.Tx, *broker.Delivery) error) {
	s := g.s
	g.retries.changed = make(chan struct{}, 1)
	g.traced = s.telemetry.brokers.GroupHandler(g.entity, func(ctx context.Context, d *broker.Delivery) error {
		return handler(ctx, ctx.Value(txKey{}).(*sql.Tx), d)
	})
	o := dedup.Options{Attempts: transactionTries, Took: s.telemetry.stores.Took(dedupotel.Inbox, g.consumer)}
	g.stats.direct = dedup.New(directDriver{s.db, g}, g.consumer, o)
	g.stats.stored = dedup.New(storedDriver{s.db, s}, g.consumer, o)
	g.stats.adding = dedup.New(addingDriver{s.db, s}, g.consumer, o)

	warn := dedup.WarnHook(func(warning string) { s.config.ErrorHook(errors.New(warning)) })
	options := []dedup.HandlerOption{warn}
	if g.groupCommit {
		options = append(options, dedup.GroupCommit(min(cap(s.shares.handlers), 8)))
		g.workers = cmp.Or(g.workers, 1000)
	}
	g.workers = cmp.Or(g.workers, 8)
	g.applyNew = dedup.Handler(g.stats.direct, func(ctx context.Context, tx *sql.Tx, _ *broker.Delivery) error {
		return g.callHandler(ctx, tx)
	}, options...)
	g.applyStored = dedup.Handler(g.stats.stored, func(ctx context.Context, tx *sql.Tx, _ *broker.Delivery) error {
		if err := g.callHandler(ctx, tx); err != nil {
			return err
		}
		a := attemptOf(ctx)
		err := s.table.Finish(ctx, tx, a.row)
		if errors.Is(err, sql.ErrTxDone) { // a retry could commit the effect again
			a.err = &handlerError{error: broker.Poison(errors.New("the handler has committed or rolled back its transaction"))}
			return a.err
		}
		return err
	}, dedup.WithoutIDCheck())
	if !g.external { // applyNew checks the IDs
		warn = dedup.WithoutIDCheck()
	}
	g.addRow = dedup.Handler(g.stats.adding, func(ctx context.Context, tx *sql.Tx, _ *broker.Delivery) (err error) {
		a := attemptOf(ctx)
		a.runs++
		a.scheduled, err = s.table.Add(ctx, tx, a.row, a.result)
		return err
	}, warn)
}

var errNoID = errors.New("the message has no ID, so its copies can't be detected; set one in the producer, or use the option IDFrom")

// handleDelivery is the handler for Consume. It returns an error only if the message was neither
// applied nor stored.
func (g *group) handleDelivery(ctx context.Context, d *broker.Delivery) error {
	if d.ID == "" {
		return g.storeDeadLetter(ctx, d, failed.Result{Err: errNoID})
	}
	row := failed.NewRow(g.consumer, d.Message)
	if _, isCopy := g.inFlight.LoadOrStore(row.Marker(), row); isCopy {
		return broker.Postpone(dedup.ErrInFlight, contentionDelay)
	}
	defer g.inFlight.Delete(row.Marker())
	if g.external || g.mayHaveCrashed(d) {
		return g.storeAndAttempt(ctx, row)
	}
	a := &attempt{row: row}
	err := g.applyNew(a.attach(ctx), d)
	switch failure := a.failure(ctx, err); {
	case err == nil:
		g.stats.countSuccess(a)
		return nil
	case failure != nil:
		return g.storeResult(ctx, row, g.resultOf(row, failure))
	case errors.Is(err, dedup.ErrInFlight): // the table has the message or its key, or another replica has a copy
		return g.storeResult(ctx, row, failed.Result{})
	}
	return g.leaveInBroker(ctx, err)
}

// mayHaveCrashed reports whether d may have crashed a process before. Its attempt is then recorded
// before the handler runs, so that a crash counts.
//
// Some brokers don't count deliveries across a crash. But the culprit is older than the restarted
// process, and each restart gets past at least startUpSuspects other such messages.
func (g *group) mayHaveCrashed(d *broker.Delivery) bool {
	return d.Attempt.Number > 1 || d.Time.Before(g.s.opened.Truncate(time.Millisecond)) && g.suspects.Load() < startUpSuspects
}

// storeAndAttempt stores a message with a lease, and then makes its first attempt, unless it is a
// copy or must wait for its key.
func (g *group) storeAndAttempt(ctx context.Context, row *failed.Row) error {
	if !g.external { // the lease leaves no time to wait for a connection
		release, err := acquire(ctx, g.s.shares.handlers)
		if err != nil {
			return g.leaveInBroker(ctx, err)
		}
		defer release()
	}
	row.Starts = 1
	a := &attempt{row: row, result: failed.Result{Delay: g.lease(row)}}
	if err := g.addRow(a.attach(ctx), &broker.Delivery{Message: row.Message}); err != nil {
		return g.leaveInBroker(ctx, err)
	}
	if a.scheduled {
		g.suspects.Add(1)
		g.attemptStored(ctx, row)
	}
	return nil
}

// storeResult stores a message with the result of its first attempt, or with none.
func (g *group) storeResult(ctx context.Context, row *failed.Row, result failed.Result) error {
	for {
		a := &attempt{row: row, result: result}
		err := g.addRow(a.attach(ctx), &broker.Delivery{Message: row.Message})
		if err == nil {
			if a.runs > 0 {
				g.announce(row, result)
			}
			if a.scheduled {
				g.retries.set(result.Delay)
			}
			return nil
		}
		// After a timeout, the server keeps the attempt's marker locked until its statement ends.
		// Giving up would repeat the attempt without counting it.
		if result.Err == nil || !errors.Is(err, dedup.ErrInFlight) || !sleep.For(ctx, contentionDelay) {
			return g.leaveInBroker(ctx, err)
		}
	}
}

// leaveInBroker returns the error for a delivery that could not be stored. If the database is down,
// it also pauses the consumers, so that messages spend no deliveries. [Service.pollRetries] resumes them.
func (g *group) leaveInBroker(ctx context.Context, err error) error {
	if errors.Is(err, dedup.ErrInFlight) {
		return broker.Postpone(err, contentionDelay)
	}
	if ctx.Err() == nil && (errors.Is(err, dedup.ErrLost) || g.s.db.Fault(err) == dedup.Lost) {
		g.s.pauser.Pause()
	}
	// The cause is not wrapped, because Consume would act on a handler's Poison in it.
	return broker.Postpone(broker.Errorf(broker.ErrUnavailable, nil, "use the database: %v", err), pollInterval)
}

// collectDeadLetter moves a message from the broker's dead-letter topic to the table. If the group
// has applied or stored the message, it is a copy and is only acked.
func (g *group) collectDeadLetter(ctx context.Context, d *broker.Delivery) error {
	attempts, _ := strconv.ParseInt(d.Headers.Get(driver.HeaderAttempts), 10, 32) // zero if the broker doesn't record them
	reason := cmp.Or(d.Headers.Get(driver.HeaderReason), "no reason is recorded")
	return g.storeDeadLetter(ctx, d, failed.Result{Err: fmt.Errorf("the broker dead-lettered the message: %s", reason), Attempts: int(attempts)})
}

func (g *group) storeDeadLetter(ctx context.Context, d *broker.Delivery, result failed.Result) error {
	m := d.Message
	m.ID = cmp.Or(m.ID, "no-id-"+rand.Text())
	m.Headers = slices.DeleteFunc(slices.Clone(m.Headers), func(h broker.Header) bool { return strings.HasPrefix(h.Key, broker.ReservedPrefix+"dead-letter-") })
	result.Dead = true
	return g.storeResult(ctx, failed.NewRow(g.consumer, m), result)
}

// testHandler implements [Topic.TestHandler].
func (g *group) testHandler() broker.Handler {
	inbox := dedup.New(g.s.db, g.consumer, dedup.Options{})
	errIsNew := errors.New("the event has not been handled")
	return func(ctx context.Context, d *broker.Delivery) error {
		m := d.Message
		if g.idFrom != nil {
			m.ID = cmp.Or(g.idFrom(&m), m.ID)
		}
		ctx = (&attempt{row: &failed.Row{Message: m, Attempts: max(d.Attempt.Number-1, 0)}}).attach(ctx)
		once := func(effect func(context.Context, *sql.Tx) error) error {
			_, err := inbox.Once(ctx, dedup.KeyOf(&m), effect)
			return err
		}
		if !g.external {
			return once(g.callHandler)
		}
		if err := once(func(context.Context, *sql.Tx) error { return errIsNew }); !errors.Is(err, errIsNew) {
			return err
		}
		if err := g.callHandler(ctx, nil); err != nil {
			return err
		}
		return once(func(context.Context, *sql.Tx) error { return nil })
	}
}
