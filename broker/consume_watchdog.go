package broker

import (
	"fmt"
	"slices"
	"time"
)

const (
	// inspectInterval is how often the watchdog looks at the tasks in flight.
	inspectInterval = 500 * time.Millisecond
	// sweepInterval is the longest time between two searches for stale deliveries.
	sweepInterval = 10 * time.Second
	// surplusAge is how long a prefetched delivery waits before it is left to other consumers.
	surplusAge = 10 * time.Second
	// longHandler is how long a handler may run before it is reported to ErrorHook. It is
	// reported again each time its running time has doubled.
	longHandler = time.Minute
	// shortStall and longStall are the times without progress that count as a stall. The short
	// one applies if the cause can't be a slow handler.
	shortStall = 10 * time.Second
	longStall  = time.Minute
	// stallReminder is how often a continuing stall is reported again.
	stallReminder = 5 * time.Minute
)

// watchdog periodically checks for conditions that trigger no event: stale deliveries, too many
// prefetched deliveries, long-running handlers and stalls. It runs only while the consumer has
// work.
type watchdog struct {
	nextCheck    time.Time // zero while it is not running
	lastSweep    time.Time // the last search for stale deliveries
	progressed   bool      // a message has finished since the last check
	lastProgress time.Time
	lastError    error     // the latest handler error since the last progress
	retryBy      time.Time // when all failed messages should have been retried or redelivered
	resumed      time.Time // the end of the last pause
	stall        stallKind
	reported     time.Time // when the stall was last reported
}

type stallKind uint8

const (
	noStall      stallKind = iota
	outageStall            // the breaker is open
	retryStall             // the only messages in flight keep being postponed or failing
	handlerStall           // no running handler returns, but some workers are idle
	workersStall           // every worker is in a handler that doesn't return
	windowStall            // nothing more can be fetched
)

func (w *watchdog) expectRetry(delay time.Duration) {
	if by := time.Now().Add(min(delay, MaxDelay) + shortStall); by.After(w.retryBy) {
		w.retryBy = by
	}
}

// hasWorkLocked reports whether a message is in flight, or has failed and is about to return.
func (c *consumer) hasWorkLocked(now time.Time) bool {
	return c.tasks.len > 0 || c.watchdog.lastError != nil && now.Before(c.watchdog.retryBy)
}

func (c *consumer) startWatchdogLocked(now time.Time) {
	if w := &c.watchdog; w.nextCheck.IsZero() {
		w.nextCheck, w.lastProgress = now.Add(inspectInterval), now
		c.timers.wakeBy(w.nextCheck)
	}
}

func (c *consumer) inspectLocked(now time.Time) {
	c.window.advance(now)
	if c.opts.Semantics == AtLeastOnce {
		c.dropStaleLocked(now)
		c.returnSurplusLocked(now)
		c.widenIsolationLocked(now)
	}
	c.reportLongHandlersLocked(now)
	c.updateStallLocked(now)
	if c.watchdog.nextCheck = now.Add(inspectInterval); !c.hasWorkLocked(now) {
		c.watchdog.nextCheck = time.Time{}
	}
}

// dropStaleLocked cancels or releases the tasks whose connection or partition is gone.
//
// The check is urgent only for running handlers, because a stale task is never started.
// Thousands of other tasks may be waiting during an outage, so all tasks are scanned only once
// per sweepInterval. In between, they are scanned only if a running task or the oldest task is
// stale.
func (c *consumer) dropStaleLocked(now time.Time) {
	isStale := func(t *task) bool {
		return t != nil && t.state >= ready && t.state <= nackDelayed && !t.lease.lost && t.d.Stale()
	}
	if now.Sub(c.watchdog.lastSweep) < sweepInterval && !isStale(c.tasks.oldest) &&
		!slices.ContainsFunc(c.pool.workers, func(w *worker) bool { return isStale(w.call.task) }) {
		return
	}
	c.watchdog.lastSweep = now
	var stale []*task
	for t := range c.tasks.all() {
		if isStale(t) {
			stale = append(stale, t)
		}
	}
	c.loseLeasesLocked(stale)
}

// returnSurplusLocked nacks prefetched deliveries that have waited too long because the
// handlers have slowed down, so that other consumers can handle them. It nacks a message only
// on its first delivery, so this raises a message's delivery count by at most one.
func (c *consumer) returnSurplusLocked(now time.Time) {
	active, total := c.window.size(&c.tasks)
	oversized := c.queue.fresh.len > 2*active || c.tasks.len > total // far beyond the usual fluctuation
	if !oversized || !c.window.adaptive || c.throttle.paused || c.life.draining || c.limits.CumulativeAcks {
		return
	}
	keep := active - c.tasks.byState[running]
	canReturnFrom := func(t *task) bool {
		if t == nil || t.parked || min(now.Sub(t.arrived), now.Sub(c.watchdog.resumed)) < surplusAge {
			return false
		}
		for ; t != nil; t = t.nextOfKey {
			if t.d.Attempt.Number > 1 || !c.canSpareDeliveryLocked(t) || t.key != "" && c.limits.NackReorders {
				return false
			}
		}
		return true
	}
	before := c.tasks.byState[finished]
	for _, t := range c.queue.fresh.extract(func(t *task) bool { keep--; return keep < 0 && canReturnFrom(t) }) {
		c.returnKeyLocked(t)
	}
	for t := range c.tasks.all() {
		if (t.state == ready || t.state == running) && canReturnFrom(t.nextOfKey) {
			c.returnInOrderLocked(c.queue.cutAfter(t))
		}
	}
	if c.tasks.byState[finished] > before {
		c.fetcher.restartStream() // otherwise the open requests would fetch the nacked messages again at once
	}
}

// widenIsolationLocked keeps suspects (see [isolation]) from waiting too long for a slow or
// hung suspect. It gradually lets more of them run at a time. It also schedules a suspect
// normally if its lease can't be extended and is about to end.
func (c *consumer) widenIsolationLocked(now time.Time) {
	s := &c.queue.isolation
	if s.isEmpty() || c.throttle.paused {
		return
	}
	if s.running > 0 {
		s.confidence += confidencePerCheck
	}
	for _, t := range s.waiting.extract(func(t *task) bool { return t.lease.fixed && now.After(t.lease.extendAt) }) {
		t.suspect = false
		c.queue.makeReady(t)
	}
	c.wakeAllLocked()
}

func (c *consumer) reportLongHandlersLocked(now time.Time) {
	limit, advice := longHandler, "set HandlerTimeout to limit how long it may take"
	if c.opts.HandlerTimeout > 0 {
		limit, advice = min(c.opts.HandlerTimeout, MaxDelay)+shortStall, "it ignores its context"
	}
	for _, w := range c.pool.workers {
		switch call := &w.call; {
		case call.task == nil:
		case call.firstSeen.IsZero():
			call.firstSeen = now
		case now.Sub(call.firstSeen)>>call.warnings >= limit:
			call.warnings++
			c.reportLocked(fmt.Errorf("the handler of %q is still running after %s; %s", call.task.d.ID, now.Sub(call.firstSeen).Round(time.Second), advice))
		}
	}
}

// updateStallLocked sets or clears the stall in the receiver's health, and reports it.
func (c *consumer) updateStallLocked(now time.Time) {
	w := &c.watchdog
	if w.progressed || !c.hasWorkLocked(now) || c.throttle.paused {
		w.progressed, w.lastProgress, w.lastError = false, now, nil
	}
	idle := now.Sub(w.lastProgress)
	kind := c.stallKindLocked(idle)
	if kind == w.stall && (kind == noStall || now.Sub(w.reported) < stallReminder) {
		return
	}
	if w.stall, w.reported = kind, now; kind == noStall {
		c.source.setStall(nil, false)
		return
	}
	err := fmt.Errorf("%w since %s: %s", ErrStalled, w.lastProgress.Format(time.RFC3339), c.describeStallLocked(kind))
	if w.lastError != nil {
		// The cause is not wrapped, so that the stall isn't mistaken for a handler's result.
		err = fmt.Errorf("%w; last handler error: %s", err, reasonOf(w.lastError))
	}
	// Report the consumer as unready only if it is blocked. If failing handlers counted too, an
	// outage of a dependency would make all replicas unready.
	c.source.setStall(err, kind == workersStall || kind == windowStall)
	// Don't report a stall that ErrorHook knows of already, because it receives each failure
	// and each long-running handler.
	if _, postponed := Postponed(w.lastError); kind != handlerStall && (kind != retryStall || postponed) {
		c.reportLocked(err)
	}
}

func (c *consumer) stallKindLocked(idle time.Duration) stallKind {
	running := c.tasks.byState[running]
	// Neither a slow handler nor a low rate limit is a stall.
	expected := max(4*c.window.pace.slowest, min(c.opts.HandlerTimeout, MaxDelay)+shortStall, 2*c.throttle.interval)
	long := idle >= max(longStall, expected)
	hung := long && running > 0 && !slices.ContainsFunc(c.pool.workers, func(w *worker) bool {
		return w.call.task != nil && time.Since(w.call.firstSeen) < idle/2
	})
	switch {
	case idle < shortStall || c.life.draining:
		return noStall
	case running == c.opts.Workers && hung:
		return workersStall
	case c.breaker.isOpen() && c.window.capacity(&c.tasks, 0) > 0:
		return outageStall
	case c.tasks.len > 0 && c.capacityLocked() == 0 && (long || c.window.parkingFull(&c.tasks) && idle >= expected):
		return windowStall
	case hung:
		return handlerStall
	case long && c.watchdog.lastError != nil:
		return retryStall
	}
	return noStall
}

func (c *consumer) describeStallLocked(kind stallKind) string {
	f := &c.tasks
	switch kind {
	case outageStall:
		return fmt.Sprintf("every handler fails or postpones, which suggests an outage; only occasional probes run, and nothing is dead-lettered for up to %s (MaxOutage)", c.opts.MaxOutage)
	case handlerStall, workersStall:
		i := slices.IndexFunc(c.pool.workers, func(w *worker) bool { return w.call.task != nil })
		return fmt.Sprintf("%d of %d workers are in handlers that don't return, such as that of %q", f.byState[running], c.opts.Workers, c.pool.workers[i].call.task.d.ID)
	case windowStall:
		return fmt.Sprintf("the prefetch limit is reached with %s, the oldest being %q (%d running, %d waiting for a retry or behind one, %d being settled)",
			amount(f.len, "message"), f.oldest.d.ID, f.byState[running], f.parked, f.byState[finished]+f.byState[settling])
	}
	return "the only messages that arrive keep failing or being postponed"
}
