// Package engine runs the handlers of package onceline, for new events and for those in the table of
// failed messages. docs/design/service.md explains the design.
package engine

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/service/failed"
	"github.com/onceline/onceline/internal/service/sqltable"
	"github.com/onceline/onceline/internal/sleep"
)

const (
	// DrainTimeout is how long handlers may continue when the engine stops.
	DrainTimeout = 20 * time.Second
	// pollInterval is how often a replica looks for rows that other processes have scheduled.
	pollInterval = time.Second
	// leaseMargin is the time that a lease allows for recording the handler's result.
	leaseMargin = 5 * time.Second
	// queryTimeout limits one query or short transaction, in case the database is frozen.
	queryTimeout = 45 * time.Second
	// contentionDelay is the pause before another try at a message that a transaction has locked.
	contentionDelay = 100 * time.Millisecond
)

// ErrStopping is the reason why a delivery that was waiting for its turn returns to the broker.
var ErrStopping = errors.New("the service is stopping")

// Options has the parts of a service that an engine uses.
type Options struct {
	DB       *dedup.DB
	Database *sqltable.Database
	Table    *failed.Table
	// Transact runs a handler's transaction, like Transact of [dedup.Driver].
	Transact func(ctx context.Context, f func(*sql.Tx) error) error
	// Window returns the age up to which markers are kept at present.
	Window func() time.Duration
	// Report gets failed attempts and background errors.
	Report func(error)
	// Opened is when the service was opened.
	Opened time.Time
}

// Engine holds the state that the groups of a service share.
type Engine struct {
	Options
	// Pauser must pause the groups' consumers. It is paused while the database is down.
	Pauser broker.Pauser

	groups []*Group
	// handlerConns and tableConns are the engine's shares of the pool. The relay limits itself to a
	// quarter. A pool of seven or more connections has some left for the application.
	handlerConns *connections
	tableConns   semaphore
	// downloadConn and leaseConn are one more connection each, which are rarely in use. So no result
	// waits for a download, and a lease can be extended while uploads have all of tableConns.
	downloadConn, leaseConn semaphore
	// isolation lets only one event run that has repeatedly been interrupted. Otherwise the events
	// that were in flight with one that crashes the process would crash with it again.
	isolation semaphore

	// Start sets these contexts. They end in this order.
	stopping  context.Context // no further row is leased
	handling  context.Context // it is the parent of every handler's context
	recording context.Context // it limits the recording of results
	running   sync.WaitGroup
}

// smallPool is the largest pool in which a connection for downloads could be the application's last one.
const smallPool = 12

// New returns an engine without groups.
func New(o Options) *Engine {
	size := cmp.Or(o.DB.SQL.Stats().MaxOpenConnections, 20)
	e := &Engine{
		Options:      o,
		handlerConns: newConnections(size / 2),
		tableConns:   newSemaphore(size / 6),
		downloadConn: newSemaphore(1),
		leaseConn:    newSemaphore(1),
		isolation:    newSemaphore(1),
	}
	if size <= smallPool {
		e.downloadConn = e.tableConns
	}
	return e
}

// Start begins to run the groups' stored events. The groups accept deliveries afterwards. When ctx
// ends, running handlers get [DrainTimeout] to finish. The caller must call wait after its consumers
// have ended, and no earlier than the end of ctx.
func (e *Engine) Start(ctx context.Context) (wait func()) {
	handling, endHandling := context.WithCancel(context.WithoutCancel(ctx))
	recording, endRecording := context.WithCancel(context.WithoutCancel(ctx))
	e.stopping = ctx
	e.handling = handling
	e.recording = recording

	e.running.Go(e.poll)
	for _, g := range e.groups {
		e.running.Go(g.startRetries)
		e.running.Go(g.continueKeys)
	}

	finished := make(chan struct{})
	context.AfterFunc(ctx, func() {
		sleep.Until(handling, DrainTimeout, finished)
		endHandling()
		sleep.Until(recording, leaseMargin, finished)
		endRecording()
	})
	return func() {
		go func() {
			e.running.Wait()
			close(finished)
		}()
		<-recording.Done()
		sleep.Until(context.Background(), leaseMargin, finished) // a handler may ignore its context
	}
}

// poll checks the database and sets the groups' alarms, until the engine stops.
func (e *Engine) poll() {
	failing := false
	for ; e.stopping.Err() == nil; sleep.For(e.stopping, pollInterval) {
		err := e.pollOnce()
		if err != nil && !failing && e.stopping.Err() == nil {
			e.Report(err)
		}
		failing = err != nil
	}
}

func (e *Engine) pollOnce() error {
	ctx, cancel := context.WithTimeout(e.stopping, queryTimeout)
	defer cancel()
	// A read would also succeed on a server that has been demoted.
	if e.Database.CanFailOver() || e.Pauser.Paused() {
		if err := e.Database.CheckWritable(ctx); err != nil {
			return fmt.Errorf("the database can't be written: %w", err)
		}
	}
	if len(e.groups) == 0 {
		return nil
	}

	consumers := []string{failed.NoConsumer}
	var unordered []string
	for _, g := range e.groups {
		consumers = append(consumers, g.Consumer)
		if g.NoKeyOrder {
			unordered = append(unordered, g.Consumer)
		}
	}
	next, err := e.Table.NextDue(ctx, consumers...)
	if err != nil {
		return fmt.Errorf("look for retries: %w", err)
	}
	e.Pauser.Resume()

	for _, g := range e.groups {
		wait, ok := next[g.Consumer]
		if ok && g.Gate.IsOpen() {
			g.alarm.set(wait)
		}
		isThrottled, _ := g.rate.state()
		isDue := ok && wait <= 0
		mayRun := !g.Gate.IsPaused() && !isThrottled
		g.progress.observe((isDue && mayRun) || g.leased.len() > 0)
	}
	if len(unordered) > 0 { // replicas without the option may still block their rows
		if err := e.Table.Unblock(ctx, unordered...); err != nil {
			return fmt.Errorf("release the events that wait for their key: %w", err)
		}
	}
	if wait, ok := next[failed.NoConsumer]; ok && wait <= 0 {
		if err := e.Table.FinishApplied(ctx); err != nil {
			return fmt.Errorf("finish the events that a stopped replica has applied: %w", err)
		}
	}
	return nil
}
