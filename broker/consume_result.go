package broker

import (
	"fmt"
	"time"
)

// applyResultLocked acks, retries or dead-letters a task whose handler returned err. If the
// task failed, it returns an error for ErrorHook that names the attempt and the outcome.
func (c *consumer) applyResultLocked(call handlerCall, err error) error {
	t := call.task
	attempt, outcome := max(t.d.Attempt.Number, 1), ""
	if err == nil {
		c.recordSuccessLocked()
	}
	switch {
	case c.opts.Semantics == AtMostOnce:
		outcome = "not retried"
		c.watchdog.progressed = true
		c.continueKeyLocked(t)
		c.releaseLocked(t)
	case t.lease.lost:
		outcome, err = "will be redelivered", Errorf(ErrLeaseLost, err, "the lease ended before the handler's result could be settled")
		c.blockKeyLocked(t, 0)
		c.releaseLocked(t)
	case err == nil:
		c.attempts.forget(&t.d)
		c.continueKeyLocked(t)
		c.finishLocked(t, Ack, 0)
	case c.life.handling.Err() != nil: // cancelled by DrainTimeout, which is not the message's fault
		outcome = "nacked at shutdown"
		c.returnKeyLocked(t)
	case IsPoison(err):
		if call.probe && !call.retry {
			c.breaker.newProbes++ // refund the probe, because a poison message is no evidence about an outage
			c.breaker.fetches++
		}
		outcome = c.deadLetterLocked(t, err)
	case isA[*postponed](err):
		c.watchdog.lastError = err
		outcome = c.postponeLocked(call, err)
	default:
		c.watchdog.lastError = err
		attempt, outcome = c.failLocked(call, err)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("attempt %d, %s: %w", attempt, outcome, err)
}

func (c *consumer) recordSuccessLocked() {
	c.watchdog.progressed = true
	if c.breaker.recordSuccess() {
		c.wakeAllLocked()
	}
}

// breakerOpenedLocked interrupts a streaming Receive, so that fewer deliveries are requested,
// and schedules the next round of probes.
func (c *consumer) breakerOpenedLocked() {
	c.fetcher.interrupt()
	c.timers.wakeBy(c.breaker.nextRound)
}

func (c *consumer) deadLetterLocked(t *task, err error) (outcome string) {
	t.reason = reasonOf(err)
	c.watchdog.progressed = true
	c.continueKeyLocked(t)
	c.finishLocked(t, DeadLetter, 0)
	return "dead-lettering"
}

// postponeLocked schedules another handler call for a task whose handler returned [Postpone].
// It prefers to keep the task in flight, because a nack raises the message's delivery count.
func (c *consumer) postponeLocked(call handlerCall, err error) (outcome string) {
	t := call.task
	delay, _ := Postponed(err)
	if delay <= 0 {
		delay = c.opts.Backoff.Min
	}
	full := c.window.parkingFull(&c.tasks)
	if !call.retry && delay <= c.opts.Backoff.Max && c.breaker.recordPostponement(time.Now(), c.tasks.parked, full, c.attempts.knows(&t.d)) {
		c.breakerOpenedLocked()
	}
	preferNack := delay > c.opts.Backoff.Max && c.canSpareDeliveryLocked(t) || c.overflowsLocked(t)
	if parked := c.retryLocked(t, delay, !preferNack); !parked {
		c.attempts.update(&t.d, history{postponements: 1})
	}
	return fmt.Sprint("postponed for ", delay)
}

// overflowsLocked reports whether t should be nacked because too many deliveries are already
// waiting in this process for a retry.
func (c *consumer) overflowsLocked(t *task) bool {
	return t.key == "" && !t.parked && c.window.parkingFull(&c.tasks) && c.canSpareDeliveryLocked(t)
}

// canSpareDeliveryLocked reports whether t can be nacked without taking its message near the
// delivery limit.
func (c *consumer) canSpareDeliveryLocked(t *task) bool {
	return !nearLimit(max(t.d.Attempt.Number, 1)+1, c.limits.MaxDeliveries)
}

// failLocked retries or dead-letters a task whose handler failed.
func (c *consumer) failLocked(call handlerCall, err error) (attempt int, outcome string) {
	t := call.task
	if t.isolated {
		c.queue.isolation.confidence += confidencePerFailure
	}
	first := !call.retry && !c.attempts.knows(&t.d)
	if c.breaker.recordFailure(time.Now(), first) {
		c.breakerOpenedLocked()
	}
	// A failed probe belongs to the outage even if the breaker closed while the probe was
	// running.
	outage := c.breaker.isOpen() || call.probe && !c.breaker.gaveUp
	sharedBatch := call.failedBatch > 1
	var change history
	switch {
	case sharedBatch:
		t.batchLimit = max(call.failedBatch/batchShrink, 1)
	case first || !outage: // the first failure counts even in an outage, so bad messages get no extra attempt
		change.failures = 1
	}
	h := c.attempts.update(&t.d, change)
	attempt = max(h.failures, 1)
	if !outage && !sharedBatch {
		if n := c.exhaustedAfterLocked(t, h); n > 0 {
			return n, c.deadLetterLocked(t, fmt.Errorf("after %s: %w", amount(n, "attempt"), err))
		}
	}
	delay, park := c.opts.Backoff.pause(attempt, c.opts.Rand), t.key != "" || outage || sharedBatch
	if outage && !sharedBatch && c.overflowsLocked(t) {
		delay, park = c.opts.Backoff.Max, false // long enough for probes to reach later messages
	}
	c.retryLocked(t, delay, park)
	c.watchdog.expectRetry(delay)
	if outage {
		return attempt, "will be retried, not dead-lettered, because all handlers are failing, which suggests an outage"
	}
	return attempt, fmt.Sprint("retrying in ", delay.Round(time.Millisecond))
}

// exhaustedAfterLocked returns the number of attempts if t must be dead-lettered, or zero.
func (c *consumer) exhaustedAfterLocked(t *task, h history) int {
	maxAttempts, deliveries := c.opts.MaxAttempts, t.d.Attempt.Number-h.postponements
	switch {
	case maxAttempts > 0 && h.failures >= maxAttempts:
		return h.failures
	case maxAttempts > 0 && t.d.Attempt.Trust == Exact && deliveries-backstopMargin >= maxAttempts:
		return deliveries
	// The broker doesn't see the retries of a keyed message, so its limit is applied here,
	// unless the broker would drop the message.
	case t.key != "" && !c.limits.DropsAtLimit && c.limits.MaxDeliveries > 0 && h.failures >= c.limits.MaxDeliveries:
		return h.failures
	}
	return 0
}

// retryLocked arranges for t to be handled again after delay. If park is true and the lease can
// be kept that long, t stays in flight together with the later tasks of its key, and the result
// is true. Otherwise they are all nacked, which raises their delivery counts.
func (c *consumer) retryLocked(t *task, delay time.Duration, park bool) (parked bool) {
	due := time.Now().Add(min(delay, MaxDelay))
	action, settledByHandler := t.d.settled()
	switch {
	case settledByHandler && action != Nack: // the message won't be redelivered; the nack only reports ErrConflict
		c.continueKeyLocked(t)
		c.finishLocked(t, Nack, 0)
	case !park || settledByHandler || c.life.draining || t.lease.fixed && due.Add(c.window.pace.slowest).After(t.lease.deadline):
		c.nackKeyLocked(t, delay)
	default:
		c.delayLocked(t, delayed, due)
		return true
	}
	return false
}
