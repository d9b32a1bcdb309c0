package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/service/failed"
	"github.com/onceline/onceline/internal/sleep"
)

// step is a request to the table, and the error of its transaction.
type step struct {
	failed.Step
	err error
}

func (*step) size() int { return 0 }

// recordAndLease performs a step, and returns the row that it has leased, or nil.
func (g *Group) recordAndLease(request failed.Step) *failed.Row {
	// The step may wait for an upload that has a key of its batch, or its connection. Only the lease
	// keeps other replicas from repeating a successful call in that time.
	if request.Succeeded {
		ended := make(chan struct{})
		defer close(ended)
		leased := *request.Row
		g.e.running.Go(func() { _ = g.keepLease(&leased, ended) }) // the step reports a lost lease
	}

	s := &step{Step: request}
	g.steps.do(s)
	next, err := s.Next, s.err

	if s.Row != nil {
		g.noteKeyAfter(&s.Step)
		g.finishRecording(s)
	} else if err != nil && g.e.stopping.Err() == nil {
		g.report("", fmt.Errorf("%s: begin a retry: %w", g.Consumer, err))
	}

	if next != nil && err != nil { // give the lease up, in case it was committed
		g.recordAndLease(failed.Step{Row: next})
		return nil
	}
	return next
}

// finishRecording repeats a step until it has ended its attempt. It keeps trying through an outage of
// the database, until the engine stops. The replica doesn't lease the row again in that time.
func (g *Group) finishRecording(s *step) {
	row := s.Row
	defer g.dropLease(row)

	var possibly failed.Status // the status of a try whose commit got no response
	for try := 1; s.err != nil || s.Status == failed.Locked; try++ {
		patience := g.e.recording
		if s.err != nil {
			patience = g.e.stopping
		}
		if s.err != nil && try == 1 {
			g.report(row.ID, fmt.Errorf("%s: event %q: record the attempt's result: %w", g.Consumer, row.ID, s.err))
		}
		if s.Status == failed.Recorded || s.Status == failed.Finished {
			possibly = s.Status
		}
		if !sleep.For(patience, broker.Backoff{Max: pollInterval}.Pause(try, nil)) {
			return
		}

		s.Want = failed.WantNone
		g.steps.do(s)
	}

	switch {
	case s.Status == failed.Recorded, s.Status == failed.LeaseLost && possibly == failed.Recorded:
		g.announce(row, s.Result)
	case s.Status == failed.LeaseLost && possibly == 0 && (s.Succeeded || s.Result.Err != nil):
		g.report(row.ID, fmt.Errorf("%s: event %q: record the attempt's result: %w", g.Consumer, row.ID, errLeaseLost))
	}
	if possibly != 0 {
		g.alarm.set(0)
	}

	if s.Successor != nil {
		select {
		case g.successors <- *s.Successor:
		default:
			g.alarm.set(0)
		}
	}
}

// dropLease ends this replica's hold on a leased row.
func (g *Group) dropLease(row *failed.Row) {
	g.leased.remove(row.Marker())
	if row.IsIsolated() {
		g.e.isolation.release()
	}
}

// advance performs a batch of steps in one transaction.
func (g *Group) advance(steps []*step) {
	usualLease := func(row *failed.Row) time.Duration { return g.leaseFor(g.usual, row) }
	turn := failed.Turn{Consumer: g.Consumer, Lease: usualLease, Skip: g.leased.has}
	for _, s := range steps {
		turn.Steps = append(turn.Steps, &s.Step)
	}
	wantsDue := func(s *step) bool { return s.Want == failed.WantDue }
	turn.MayIsolate = slices.ContainsFunc(steps, wantsDue) && g.e.isolation.tryAcquire()

	ctx, cancel := context.WithTimeout(g.e.recording, queryTimeout)
	defer cancel()
	began := time.Now()
	nextDue, err := g.e.Table.Advance(ctx, turn)
	if err == nil {
		g.tableTime.add(time.Since(began))
	}

	isolating, unserved := false, false
	for _, s := range steps {
		s.err = err
		unserved = unserved || wantsDue(s) && s.Next == nil
		if s.Next != nil {
			g.leased.add(s.Next.Marker())
			isolating = isolating || s.Next.IsIsolated()
		}
	}
	if turn.MayIsolate && !isolating {
		g.e.isolation.release()
	}

	if unserved && nextDue <= 0 { // the due rows are locked, or must run alone
		nextDue = contentionDelay
	}
	g.alarm.set(nextDue)
}
