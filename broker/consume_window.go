package broker

import (
	"context"
	"time"
)

const (
	// minHorizon and maxHorizon bound how much work is fetched ahead.
	minHorizon = 200 * time.Millisecond
	maxHorizon = 2 * time.Second

	// maxAhead bounds the deliveries that are fetched ahead, beyond two per worker.
	maxAhead = 2048

	// growth is how many deliveries are fetched ahead, at most, for each that has finished.
	growth = 8

	// maxSettling bounds the handled deliveries that wait for their ack without taking credit.
	maxSettling = 32_768

	// maxBytes bounds the bodies in flight, beyond one per worker.
	maxBytes = 64 << 20
)

// window measures how far Consume should fetch ahead: as many deliveries as the handlers
// have finished within the last horizon, which is four round trips. While the window is
// what limits the handlers, it multiplies with each round trip. Once they are the limit, it
// holds about one horizon of their work, however slow they are and however few keys
// there are.
type window struct {
	finished, earlier int       // handlers, in this horizon and the one before
	parallel          int       // the most handlers that ran at once in this horizon
	acking            int       // handled deliveries whose ack has no answer yet
	since             time.Time // the start of this horizon
	rtt               time.Duration
	margin            time.Duration // of the latest lease; zero if there is none
	bytes             int           // of the bodies in flight
	largest           int           // of the recent bodies
}

func (w *window) horizon() time.Duration {
	horizon := min(max(4*w.rtt, minHorizon), maxHorizon)
	if w.margin > 0 {
		horizon = min(horizon, w.margin)
	}
	return horizon
}

// recent returns how many handlers finish in a horizon.
func (w *window) recent() int { return max(w.finished, w.earlier) }

// advance starts a new horizon if the current one has ended.
func (w *window) advance(now time.Time) {
	horizon := w.horizon()
	if elapsed := now.Sub(w.since); elapsed >= horizon {
		w.earlier = int(time.Duration(w.finished) * horizon / elapsed)
		w.finished, w.parallel, w.since = 0, 1, now
	}
}

// settled takes in how long a Settle took. The estimate falls at once and rises slowly,
// because a settle can take longer than a round trip.
func (w *window) settled(took time.Duration) {
	if w.rtt == 0 || took < w.rtt {
		w.rtt = took
	} else {
		w.rtt += (took - w.rtt) / 8
	}
}

// added takes in a new task.
func (w *window) added(t *task) {
	w.bytes += t.size
	w.largest = max(t.size, w.largest-w.largest/64)
	w.margin = t.margin
}

// span returns how many deliveries should be running or ready to run, and how many may
// be in flight. The difference is for those that are being settled or wait for their key.
func (c *consumer) span() (active, inFlight int) {
	if !c.adaptive {
		return c.o.MaxInFlight, c.o.MaxInFlight
	}
	ahead := c.window.recent()
	if c.pace.slowest > 0 {
		// Handlers that wait for deliveries finish fewer than they could.
		possible := time.Duration(c.window.parallel) * c.window.horizon() / c.pace.slowest
		ahead = max(ahead, int(min(growth*time.Duration(ahead), possible)))
	}
	active = 2*c.o.Workers + min(ahead, maxAhead)
	active = max(active, min(c.o.Batch, c.o.MaxInFlight))
	return active, max(2*active, c.o.MaxInFlight) + min(c.window.acking, c.window.recent(), maxSettling)
}

// capacity returns how many deliveries the next Receive may ask for; mu is held.
func (c *consumer) capacity() int {
	active, inFlight := c.span()
	free := min(inFlight-c.inFlight, active-c.running-c.ready.len)
	if w := &c.window; c.adaptive && w.largest > 0 {
		free = min(free, max((maxBytes-w.bytes)/w.largest, c.o.Workers-c.inFlight))
	}
	if c.o.Batch > 0 {
		free = min(free, c.o.Batch)
	}
	return max(c.withinLease(free, inFlight), 0)
}

// request is a call of Receive.
type request struct {
	ctx       context.Context
	interrupt context.CancelFunc // nil unless the receiver streams
	max       int
	call      uint64 // its number
}

// reserve returns the next request. It waits for capacity unless the receiver streams:
// what such a receiver has requested earlier must be taken, so that its leases are extended.
func (c *consumer) reserve() request {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window.advance(time.Now())
	for !c.streaming && c.capacity() == 0 && !c.draining {
		c.room.Wait()
	}
	c.calls++
	c.request = request{ctx: c.ctx, max: c.capacity(), call: c.calls}
	if c.streaming {
		ctx, cancel := context.WithCancel(c.ctx)
		c.request.ctx, c.request.interrupt = ctx, cancel
		if c.adaptive && c.window.recent() > 0 {
			// The credit must shrink while nothing arrives, or this consumer would take
			// the whole of a later backlog.
			idle := time.AfterFunc(2*c.window.horizon(), cancel)
			c.request.interrupt = func() { idle.Stop(); cancel() }
		}
	}
	return c.request
}

// freed is called when the capacity may have grown; mu is held. A streaming Receive is
// interrupted once it is worth asking for more.
func (c *consumer) freed() {
	if !c.streaming {
		c.room.Signal()
		return
	}
	if c.request.interrupt == nil {
		return
	}
	active, _ := c.span()
	step := (active - c.o.Workers) / 4
	if c.o.Batch > 0 {
		step = min(step, c.o.Batch/4)
	}
	if c.request.max == 0 && c.ready.len == 0 {
		step = 1
	}
	if c.capacity()-c.request.max >= max(step, 1) {
		c.request.interrupt()
		c.request.interrupt = nil
	}
}
