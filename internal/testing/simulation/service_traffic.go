package simulation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/internal/sleep"
)

const (
	// callTime is the duration of a handler during steady traffic.
	callTime = 250 * time.Millisecond
	// steadyLoad is the steady traffic, in percent of what one replica can handle.
	steadyLoad = 80
	// failureTime is how long every handler fails during steady traffic.
	failureTime = 10 * time.Second
	// normalDelay is the traffic that may be unfinished without being a backlog.
	normalDelay = 3 * time.Second
)

var steadyKeys = []string{"a", "b", "c", "d"}

// dependency is a system that a service's handler calls. Its zero value responds at once.
type dependency struct{ slow, down atomic.Bool }

func (d *dependency) call(ctx context.Context) error {
	if d.slow.Load() && !sleep.For(ctx, callTime) {
		return context.Cause(ctx)
	}
	if d.down.Load() {
		return errHandler
	}
	return nil
}

// steadyTraffic submits messages at a fixed rate, however the service keeps up.
type steadyTraffic struct {
	*world
	began     time.Time
	interval  time.Duration
	submitted int
}

// runOutageUnderTraffic fails every handler for a while. The table and the backlog must then empty
// although the traffic continues.
func (w *world) runOutageUnderTraffic() {
	t := w.topology.(*serviceTopology)
	parallel := min(w.plan.Workers, len(steadyKeys))
	if w.plan.Outbox || w.mode.declares(boundary.DeliverOrderHeadOfLine, boundary.AllWait) { // SQLite has only one writer
		parallel = 1
	}
	traffic := &steadyTraffic{world: w, began: time.Now(), interval: callTime * 100 / steadyLoad / time.Duration(parallel)}

	w.nextRound()
	w.schedulef("steady traffic: a message every %v", traffic.interval)
	t.dependency.slow.Store(true)
	traffic.flow(normalDelay)

	w.schedulef("every handler fails")
	t.dependency.down.Store(true)
	stored := 0
	// After the faults, a broker may resume its deliveries late.
	for began := time.Now(); time.Since(began) < failureTime || stored == 0 && time.Since(began) < silenceLimit; {
		traffic.flow(time.Second)
		stored, _ = traffic.measure()
	}
	if stored == 0 {
		w.failf(Stuck, "", "every handler has failed for %v, but no event is stored", silenceLimit)
	}

	w.schedulef("the handlers succeed again; %d events are stored", stored)
	t.dependency.down.Store(false)
	traffic.awaitCatchUp()
	t.dependency.slow.Store(false)
	w.awaitRecovery()
}

// flow submits the messages that become due in the given time.
func (s *steadyTraffic) flow(length time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); {
		time.Sleep(s.interval)
		var orders []order
		for ; s.submitted < int(time.Since(s.began)/s.interval); s.submitted++ {
			orders = append(orders, order{key: steadyKeys[s.submitted%len(steadyKeys)]})
		}
		s.submit(orders...)
	}
}

// awaitCatchUp continues the traffic until no event waits in the table, and the backlog is gone.
func (s *steadyTraffic) awaitCatchUp() {
	for began := time.Now(); ; s.flow(time.Second) {
		stored, unfinished := s.measure()
		if stored == 0 && unfinished <= int(normalDelay/s.interval) {
			s.schedulef("caught up after %v", time.Since(began))
			return
		}
		if time.Since(began) > stuckLimit {
			s.failf(Behind, "", "%v after the handlers' failures, %d of %d events are unfinished and %d wait in the table", stuckLimit, unfinished, s.submitted, stored)
			return
		}
	}
}

// measure counts the events that have failed or wait for their key, and all unfinished events.
func (s *steadyTraffic) measure() (stored, unfinished int) {
	s.maintain()
	s.ledger.withLock(func() {
		for _, m := range s.ledger.open {
			if !m.finished() {
				unfinished++
			}
		}
	})

	const scheduled, blocked = "0", "1"
	const query = "SELECT count(*) FROM onceline_failed WHERE state = " + blocked + " OR state = " + scheduled + " AND reason <> ''"
	if err := s.topology.(*serviceTopology).store.DB().QueryRowContext(s.ctx, query).Scan(&stored); err != nil {
		s.failf(Harness, "", "count the stored events: %v", err)
	}
	return stored, unfinished
}
