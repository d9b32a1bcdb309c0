package proxy

import (
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/localstack/fault"
)

// transitTime returns how long n bytes take to cross the slow network.
func transitTime(s *fault.Slowness, n int) time.Duration {
	d := s.Delay
	if s.BytesPerSecond > 0 {
		d += time.Duration(float64(n) / float64(s.BytesPerSecond) * float64(time.Second))
	}
	return d
}

// Gate controls the traffic of a set of connections. While it is closed, their
// reads and writes block, and no data is lost. It can also slow the traffic
// down.
type Gate struct {
	slow atomic.Pointer[fault.Slowness]
	shut atomic.Pointer[chan struct{}] // nil while the gate is open; Open closes the channel
}

// Close blocks all traffic until Open. It returns false if the gate was already
// closed.
func (g *Gate) Close() bool {
	c := make(chan struct{})
	return g.shut.CompareAndSwap(nil, &c)
}

// Open releases the traffic that was held back.
func (g *Gate) Open() {
	if c := g.shut.Swap(nil); c != nil {
		close(*c)
	}
}

// waitUntilOpen blocks while the gate is closed. It returns false if done is
// closed first.
func (g *Gate) waitUntilOpen(done <-chan struct{}) bool {
	for {
		c := g.shut.Load()
		if c == nil {
			return true
		}
		select {
		case <-*c:
		case <-done:
			return false
		}
	}
}

// SlowDown applies s to all later traffic.
func (g *Gate) SlowDown(s fault.Slowness) { g.slow.Store(&s) }

// stallDelay is the delay from which data in transit also blocks the opposite direction. TCP's
// acknowledgements would wait behind that data, so a connection is never dead in only one direction.
const stallDelay = time.Minute

// A stall is the time until which both directions of one connection are blocked.
type stall struct{ until atomic.Pointer[time.Time] }

// waitForTransit waits for the time that n bytes take on the slow network, and
// then until the gate is open. It returns false if done is closed first.
func (g *Gate) waitForTransit(n int, connection *stall, done <-chan struct{}) bool {
	var d time.Duration
	if s := g.slow.Load(); s != nil {
		d = transitTime(s, n)
		if s.Delay >= stallDelay {
			connection.until.Store(new(time.Now().Add(s.Delay)))
		}
	}
	if until := connection.until.Load(); until != nil {
		d = max(d, time.Until(*until))
	}

	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
		case <-done:
			return false
		}
	}
	return g.waitUntilOpen(done)
}
