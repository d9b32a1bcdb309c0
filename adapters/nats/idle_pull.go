package nats

import (
	"sync"
	"time"

	natsgo "github.com/nats-io/nats.go"
)

// maxGrace is how long the receiver keeps the buffered messages of a finished
// pull if the caller is likely to call Receive again. After that, it nacks
// them. The period restarts after each call that callerActivity records.
const maxGrace = 200 * time.Millisecond

// callerActivity records when the caller last waited for a settle, or for the pull of another
// partition. On a slow link, either takes longer than maxGrace.
type callerActivity struct {
	mu      sync.Mutex
	running int
	endedAt time.Time
}

func (a *callerActivity) begin() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running++
}

func (a *callerActivity) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running--
	a.endedAt = time.Now()
}

// idleTime returns how long no call has been running.
func (a *callerActivity) idleTime() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running > 0 {
		return 0
	}
	return time.Since(a.endedAt)
}

// idlePull watches a pull request that is still open while no Receive is
// running. That happens if Receive was cancelled or timed out, or if the server
// paused in the middle of the pull.
//
// The protocol can't cancel a pull. The server drops a pull whose reply subject
// has no subscriber, but a consumer on another server of the cluster learns of
// that later. The messages that it sends until then are discarded, and stay
// leased (NATS-F-48). So the receiver keeps listening until the server ends the
// pull, which takes at most maxExpiry and the time to download its messages.
//
// The next Receive takes over the pull and its messages. If no Receive follows,
// the messages are nacked, but only after the pull has ended. Otherwise they
// would be redelivered to the same pull, and use up a delivery attempt each
// time.
//
// A receiver has at most one idlePull goroutine, and Close waits for it.
type idlePull struct {
	p    *pull
	stop chan struct{} // closed to take the pull back
	done chan struct{} // closed when the goroutine no longer uses the pull
}

// watchIdle starts an idlePull goroutine if a pull is still open when Receive
// ends. returning is true if the caller is likely to call Receive again,
// because it got messages or polls with a deadline.
func (r *receiver) watchIdle(returning bool) {
	p := r.pull
	if p == nil || !p.isOpen() {
		return
	}
	m := &idlePull{p: p, stop: make(chan struct{}), done: make(chan struct{})}
	r.idlePull = m
	keep := time.Duration(0)
	if returning {
		keep = r.settings.Load().grace
	}
	r.tasks.Do(func() {
		defer close(m.done)
		r.bufferIdlePull(m, keep)
	})
}

// reclaimPull stops the idlePull goroutine, so that the caller owns the pull again.
func (r *receiver) reclaimPull() {
	if m := r.idlePull; m != nil {
		r.idlePull = nil
		close(m.stop)
		<-m.done
	}
}

// timeLeft returns how long the pull may still get messages.
func (m *idlePull) timeLeft() time.Duration {
	select {
	case <-m.done:
		return 0
	default:
		return max(0, time.Until(m.p.until))
	}
}

// bufferIdlePull buffers the messages that arrive for the pull. It releases them once the pull
// has ended and the duration keep has passed without a call.
func (r *receiver) bufferIdlePull(m *idlePull, keep time.Duration) {
	p, closing := m.p, r.closing
	timer := time.NewTimer(r.untilOverdue(p))
	defer timer.Stop()
	over := false
	for {
		if p.want == 0 {
			if keep == 0 || len(p.buffered) == 0 {
				r.releaseBuffered(p)
				return
			}
			if !over {
				over = true
				timer.Reset(keep)
			}
		}
		select {
		case msg := <-p.ch:
			p.bufferMessage(msg)
		case <-timer.C:
			if p.want > 0 && closing != nil && r.mayBeInTransit(-r.untilOverdue(p)) {
				r.shrinkIfSlow(p)
				timer.Reset(messageGap)
				continue
			}
			if left := r.graceLeft(p, keep); p.want == 0 && left > 0 {
				timer.Reset(left)
				continue
			}
			keep = 0
			if p.want > 0 { // the server never replied
				r.releaseBuffered(p)
				r.revokePull(p)
				return
			}
		case <-closing:
			keep, closing = 0, nil
		case <-r.tasksCtx.Done(): // Close's context has ended
			r.releaseBuffered(p)
			r.revokePull(p)
			return
		case <-p.link.gone: // the next Receive notices, and drops the pull
			return
		case <-m.stop:
			return
		}
	}
}

// graceLeft returns the rest of the grace period that the caller's last call started. The period
// ends after half of the lease at the latest, so that the caller has time to handle p's messages.
func (r *receiver) graceLeft(p *pull, grace time.Duration) time.Duration {
	halfLease := p.sentAt.Add(r.settings.Load().lease / 2)
	return min(grace-r.caller.idleTime(), time.Until(halfLease))
}

// bufferMessage buffers a message, or records a status that ends the pull. It
// reports no error for a status, because the next pull gets the same status if
// its cause persists.
func (p *pull) bufferMessage(m *natsgo.Msg) {
	if _, ok := parseAckSubject(m.Reply); ok {
		p.buffered = append(p.buffered, m)
		p.countMessage(m)
		return
	}
	if code := statusOf(m); code != "" && code != "100" && !p.countByteStatus(m) {
		p.want = 0
	}
}

// releaseBuffered nacks the messages that are buffered in p.
func (r *receiver) releaseBuffered(p *pull) {
	// Nak only within the lease. A later nak would apply to the message's next
	// delivery (NATS-F-18).
	if time.Since(p.sentAt) < r.settings.Load().lease {
		r.release(p.buffered...)
	}
	p.buffered = nil
}
