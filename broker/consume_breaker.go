package broker

import "time"

const (
	// outageThreshold is how many different messages must fail in a row to open the breaker.
	outageThreshold = 5
	// postponedPerParked sets how many consecutive postponements open the breaker, as a
	// multiple of the number of parked deliveries (those that wait in this process for a
	// retry). See recordPostponement.
	postponedPerParked = 5
	// probesPerRound is how many new messages are tried in each round of an outage.
	probesPerRound = 8
	// maxProbePause limits the pause between rounds and after a failed Receive, and so the time
	// to notice a recovery.
	maxProbePause = 30 * time.Second
)

// breaker is a circuit breaker. It opens when every handler fails, and closes at the first
// success. While it is open, only a few handler calls, called probes, run to test for a
// recovery. They run in rounds with a growing pause. A round tries a few new messages, in case
// only the earlier messages were bad. It also retries one failed message, in case there are no
// new messages.
//
// Opening by mistake costs little, because the first round starts at once. Closing by mistake
// is more likely, because a duplicate or a handler that began earlier can succeed during an
// outage. So the outage is only over after several successes in a row. Until then any failures
// reopen the breaker.
type breaker struct {
	maxOutage time.Duration // negative: it never opens
	backoff   Backoff
	random    func() float64

	failed    int  // failures since the last success; see recordFailure
	postponed int  // deliveries postponed for the first time since the last success
	succeeded int  // successful handlers since the breaker last opened
	gaveUp    bool // an outage lasted maxOutage; the breaker stays closed until a success

	outageStart time.Time // zero if there is no outage
	nextRound   time.Time // zero while the breaker is closed
	lastRound   time.Time
	round       int
	// How many more new messages may run, retries may run, and deliveries may be fetched in
	// this round.
	newProbes, retryProbes, fetches int
}

func newBreaker(o ConsumeOptions) breaker {
	backoff := o.Backoff
	backoff.Min, backoff.Max = min(backoff.Min, maxProbePause), min(backoff.Max, maxProbePause)
	return breaker{maxOutage: o.MaxOutage, backoff: backoff, random: o.Rand}
}

func (b *breaker) isOpen() bool { return !b.nextRound.IsZero() }

// reset closes the breaker and forgets the outage.
func (b *breaker) reset() { *b = breaker{maxOutage: b.maxOutage, backoff: b.backoff, random: b.random} }

// recordSuccess closes the breaker, and reports whether it was open.
func (b *breaker) recordSuccess() (wasOpen bool) {
	wasOpen = b.isOpen()
	b.failed, b.postponed, b.gaveUp, b.nextRound = 0, 0, false, time.Time{}
	if b.succeeded++; b.succeeded == outageThreshold {
		b.outageStart = time.Time{}
	}
	return wasOpen
}

// recordFailure counts a handler's failure, and reports whether that opened the breaker. first
// is true for a message's first failure. Outside an outage only first failures count, because
// repeated failures may just mean that the message is bad.
func (b *breaker) recordFailure(now time.Time, first bool) (opened bool) {
	if !first && b.outageStart.IsZero() {
		return false
	}
	b.failed++
	return b.failed >= outageThreshold && b.open(now)
}

// recordPostponement counts the first postponement of a delivery, and reports whether that
// opened the breaker.
//
// Postponed messages may be waiting for a later message, which an open breaker would delay. So
// the breaker opens only as a last resort, when two conditions hold.
//
// First, parkingFull is true: the consumer has no room for more deliveries that wait for a
// retry, and nacks any further ones. parked is the number of waiting deliveries.
//
// Second, those nacks have not led to a message that succeeds. If a nacked message has been
// redelivered (returned is true), that is assumed once the postponements reach parked, and at
// least outageThreshold. Otherwise it takes postponedPerParked times as many postponements.
func (b *breaker) recordPostponement(now time.Time, parked int, parkingFull, returned bool) (opened bool) {
	b.postponed++
	enough := max(parked, outageThreshold)
	if !returned {
		enough *= postponedPerParked
	}
	return parkingFull && b.postponed >= enough && b.open(now)
}

func (b *breaker) open(now time.Time) bool {
	if b.isOpen() || b.gaveUp || b.maxOutage < 0 {
		return false
	}
	// Start a new outage if there is none. Also do so if the last round of probes was over
	// maxOutage ago, because that outage has probably ended unnoticed.
	if b.outageStart.IsZero() || now.Sub(b.lastRound) > b.maxOutage {
		b.outageStart = now
	}
	b.round, b.succeeded = 0, 0
	b.startRound(now)
	b.retryProbes = 0
	return true
}

func (b *breaker) startRound(now time.Time) {
	b.round++
	b.lastRound = now
	b.newProbes, b.retryProbes, b.fetches = probesPerRound, 1, probesPerRound
	pause := b.backoff.pause(b.round, func() float64 { return (1 + b.random()) / 2 })
	b.nextRound = earlier(now.Add(pause), b.outageStart.Add(b.maxOutage))
}

// advance starts the next round of probes if it is due, or closes the breaker if the outage has
// lasted maxOutage. It reports whether it did either.
//
// idle is true if no message is in flight. There is then no evidence that the outage continues,
// so the closed breaker may open again without a success in between.
func (b *breaker) advance(now time.Time, idle bool) bool {
	switch {
	case !b.isOpen() || now.Before(b.nextRound):
		return false
	case now.Sub(b.outageStart) >= b.maxOutage:
		b.reset()
		b.gaveUp = !idle
	default:
		b.startRound(now)
	}
	return true
}

// allows reports whether a handler may start now for a new message, and whether one may start
// for a retry.
func (b *breaker) allows() (unstarted, retries bool) {
	closed := !b.isOpen()
	return closed || b.newProbes > 0, closed || b.retryProbes > 0
}

// spendProbe records that a handler starts while the breaker is open.
func (b *breaker) spendProbe(retry bool) {
	if retry {
		b.retryProbes--
	} else {
		b.newProbes--
	}
}

// resume restarts the outage's clock when a paused consumer resumes, because no probes ran
// during the pause.
func (b *breaker) resume(now time.Time) {
	if b.isOpen() {
		b.outageStart, b.round = now, 0
		b.startRound(now)
	}
}
