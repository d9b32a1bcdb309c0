package broker

import (
	"fmt"
	"time"
)

// This file collects the facts about a failure for [failurePolicy], and carries out its verdict.

// blockage is what the consumer remembers about failing messages that hold up others.
type blockage struct {
	lastProbe   time.Time // zero if a handler has succeeded since
	lastAtLimit time.Time // when the adapter last reported that the broker withholds messages

	// failingKeys has the keys whose latest finished message was given up while another waited behind it.
	failingKeys map[string]bool
	// otherFailures counts the first failures since the last success, except those of failingKeys.
	otherFailures int
}

func (b *blockage) recordSuccess(key string) {
	b.lastProbe = time.Time{}
	b.otherFailures = 0
	delete(b.failingKeys, key)
}

func (b *blockage) recordDeadLetter(t *task) {
	// A key's next message may come much later. The dead letter is then no evidence against it.
	if t.nextOfKey == nil || b.failingKeys[t.key] {
		return
	}
	if b.failingKeys == nil || len(b.failingKeys) >= maxParked { // a key may never have another message
		b.failingKeys = map[string]bool{}
	}
	b.failingKeys[t.key] = true
}

// failsWhileOthersSucceed reports whether key is failing, and the other messages show no outage. The
// last success may precede an outage, or be the only one in it, so any other failure disproves it.
func (b *blockage) failsWhileOthersSucceed(key string) bool {
	return b.failingKeys[key] && b.otherFailures == 0
}

// failLocked retries or dead-letters a task whose handler failed.
func (c *consumer) failLocked(call handlerCall, err error, now time.Time) (outcome string) {
	t := call.task
	t.failed = true
	f := c.recordFailureLocked(call, now)
	verdict := c.policy.decide(f, c.limits)
	switch verdict {
	case verdictProbe:
		c.blockage.lastProbe = now
		c.blockage.recordDeadLetter(t)
		return c.deadLetterLocked(t, afterAttempts(t.attempt, err)) + " it to make room, because failing messages keep all others from arriving"
	case verdictDeadLetter:
		c.blockage.recordDeadLetter(t)
		return c.deadLetterLocked(t, afterAttempts(t.attempt, err))
	}

	delay := c.backoffLocked(t, f.count, now)
	if verdict == verdictMakeRoom {
		delay = c.opts.Backoff.Max
		c.attempts.update(&t.d, history{excused: 1})
	}
	if parked := c.retryLocked(t, delay, verdict == verdictPark); !parked && c.isLastDeliveryLocked(t) {
		return c.describeLimitLocked()
	}

	c.stall.expectRetry(delay)
	if why := c.describeEndlessLocked(f); why != "" {
		c.recordBlockerLocked(t, delay, why)
	}
	if f.inOutage {
		return outageOutcome
	}
	return fmt.Sprint("retrying in ", delay.Round(time.Millisecond))
}

// recordFailureLocked updates the history of the call's message and the signs of an outage. It returns
// the facts about the failure.
func (c *consumer) recordFailureLocked(call handlerCall, now time.Time) failure {
	t, before := call.task, c.attempts.of(&call.task.d)
	first := !call.retry && !c.attempts.knows(&t.d)
	if !call.sharesFailure && c.outage.recordFailure(first) {
		c.beginOutageLocked(now)
	}
	if before.failures == 0 && !c.blockage.failingKeys[t.key] {
		c.blockage.otherFailures++
	}

	// An outage counts even if it ended while the handler ran. With MaxAttempts 1 the handler must never
	// be repeated, so nothing excuses a failure.
	mayRepeat := c.opts.MaxAttempts != 1
	f := failure{
		delivery:        t.d.Attempt.Number,
		age:             storedAge(&t.d, t.arrived, now),
		keyed:           t.key != "",
		othersSucceeded: c.outage.successes > before.successes,
		failingFor:      now.Sub(c.outage.failingSince),
		inOutage:        mayRepeat && (c.outage.active() || call.inOutage && !c.outage.expired),
		probedRecently:  probedRecently(c.blockage.lastProbe, now),
		crowdsOthers:    c.blockage.failsWhileOthersSucceed(t.key) && c.lacksRoomLocked(t, before, now),
	}
	f.blocksReceiver = !f.othersSucceeded && c.firstBlockerLocked(now) == t
	f.overflows = c.overflowsLocked(t, now)

	// In an outage, the failure that parks a message still counts. Otherwise bad messages would get an
	// extra attempt whenever several of them are redelivered together.
	parksIt := !call.retry && !c.window.parkingFull(&c.tasks)
	change := history{attempt: t.attempt, successes: c.outage.successes}
	if first || parksIt || !f.inOutage || f.blocksReceiver {
		change.failures = 1
	}
	f.count = c.attempts.update(&t.d, change).failures
	return f
}

// backoffLocked returns the delay before t's next attempt.
func (c *consumer) backoffLocked(t *task, failures int, now time.Time) time.Duration {
	// Only the broker's count includes the failures on other replicas and before a restart.
	deliveries := t.d.Attempt.Number - c.attempts.of(&t.d).excused
	delay := c.opts.Backoff.pause(max(failures, deliveries), c.opts.Rand)

	// A keyed message waits here and spends no delivery, so its delivery count, which each restart
	// raises, would only keep the key blocked for longer.
	if t.key != "" && deliveries > failures {
		if own := c.opts.Backoff.pause(failures, c.opts.Rand); c.leaseCoversLocked(t, now.Add(min(own, MaxDelay))) {
			return own
		}
	}
	return delay
}

// firstBlockerLocked returns the task that a probe would dead-letter, or nil if other messages can still
// arrive. That is the oldest failing one, because a broker may count its limit from there.
func (c *consumer) firstBlockerLocked(now time.Time) (first *task) {
	onlyParked := c.tasks.parked == c.tasks.len && c.capacityLocked() == 0
	lacksRoom := c.limits.isSerial() || onlyParked
	if !lacksRoom && !c.source.isAtLimit() {
		return nil
	}
	for t := range c.tasks.all() {
		if t.awaitsRecovery && t.state <= delayed {
			return nil // t may yet succeed alone
		}
		isFailing := t.failed && t.state <= delayed
		blocksKey := t.key != "" && (isFailing || !t.firstParked.IsZero()) // also if it is postponed, or its retry runs
		if blocksKey && c.limits.CumulativeAcks && !lacksRoom {
			return nil // the log's adapter may be full of t's key, and no other dead letter would free that memory
		}
		if !isFailing || !c.policy.allowsProbe(t.key != "", storedAge(&t.d, t.arrived, now), c.limits) {
			continue
		}
		if first == nil || t.d.Position.Partition == first.d.Position.Partition && t.d.Position.Offset < first.d.Position.Offset {
			first = t
		}
	}
	return first
}

// hastenProbeLocked gives the next retry of an outage to the first blocker, which would otherwise wait
// for thousands of others. It doesn't if that message only waits for probeInterval to pass.
func (c *consumer) hastenProbeLocked(now time.Time) {
	t := c.firstBlockerLocked(now)
	if t == nil {
		return
	}
	if c.attempts.of(&t.d).failures < defaultMaxAttempts || !probedRecently(c.blockage.lastProbe, now) {
		c.queue.retries.moveToFront(t)
	}
}

// lacksRoomLocked reports whether t, which has the history h, has no place to wait in without holding up
// other keys. A log can't take a message back, so its adapter keeps a nacked one in memory too.
func (c *consumer) lacksRoomLocked(t *task, h history, now time.Time) bool {
	switch {
	case !t.arrived.After(c.blockage.lastAtLimit):
		return true
	case c.limits.CumulativeAcks:
		return h.excused > 0 || c.isRoomFullLocked()
	}
	return c.isRoomFullLocked() && !c.mayReturnLocked(t, t, now)
}

func afterAttempts(n int, err error) error {
	return fmt.Errorf("after %s: %w", amount(n, "attempt"), err)
}

// describeEndlessLocked returns why no limit ends the retries after f, and the remedy. It returns "" if
// a limit does.
func (c *consumer) describeEndlessLocked(f failure) string {
	switch {
	case c.policy.attempts(f.keyed, f.age, c.limits) > 0, c.policy.followsBroker(f.keyed, c.limits):
		return ""
	case c.limits.NoDeadLetter:
		return "keeps failing, and the subscription has no dead-letter destination; fix the cause, or set Entity.DeadLetter"
	}
	return "keeps failing; fix the cause, have its handler return Poison, or set MaxAttempts"
}
