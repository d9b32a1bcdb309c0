// Package clock provides the adjustable clock of an emulator.
//
// Leases, dedup windows and injected delays run on a [Clock]. It follows the real time,
// or a testing/synctest bubble's, plus an offset. [Clock.Advance] moves it ahead and
// fires the timers that become due, so a test need not wait for them. [Clock.Skew]
// sets it ahead or back, like a server whose clock is wrong.
//
// Tests reach the clock through localstack.Model.
package clock

import (
	"container/heap"
	"sync"
	"time"
)

// Clock follows the real time, plus an offset that a test can change. All methods are
// safe for concurrent use. Inside testing/synctest it follows the bubble's time.
type Clock struct {
	mu     sync.Mutex
	ahead  time.Duration
	due    timers
	next   *time.Timer // fires for the earliest timer in due; nil if there is none
	closed bool
}

// New returns a clock that shows the real time until it is moved.
func New() *Clock { return new(Clock) }

// Now returns the clock's time.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nowLocked()
}

func (c *Clock) nowLocked() time.Time { return time.Now().Add(c.ahead) }

// Timer is a function call that [Clock.AfterFunc] has scheduled.
type Timer struct {
	clock *Clock
	at    time.Time
	run   func()
	index int // index in the heap; -1 if not scheduled
}

// AfterFunc calls f once, when d has passed on the clock. If d isn't positive,
// f is due at once. f runs in its own goroutine or in the goroutine that calls
// Advance, and may use the clock. After Close, f is never called.
func (c *Clock) AfterFunc(d time.Duration, f func()) *Timer {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &Timer{clock: c, at: c.nowLocked().Add(d), run: f, index: -1}
	if !c.closed {
		heap.Push(&c.due, t)
		c.resetRealTimerLocked()
	}
	return t
}

// Stop cancels the call, and reports whether it did. False means that the function has
// been called, is being called, or was already stopped.
func (t *Timer) Stop() bool {
	c := t.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.index < 0 {
		return false
	}
	heap.Remove(&c.due, t.index)
	c.resetRealTimerLocked()
	return true
}

// Advance moves the clock ahead by d and runs the timers that become due, including those
// that are added in the meantime. They run in order, each with the clock set to its due
// time. Advance returns when all of them have returned. If d isn't positive, it only runs
// the timers that are already due.
func (c *Clock) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	end := c.nowLocked().Add(max(d, 0))
	for !c.closed && len(c.due) > 0 && !c.due[0].at.After(end) {
		t := heap.Pop(&c.due).(*Timer)
		c.ahead += max(t.at.Sub(c.nowLocked()), 0)
		c.callLocked(t)
	}
	c.ahead += max(end.Sub(c.nowLocked()), 0)
	c.resetRealTimerLocked()
}

// Skew sets the clock ahead by d, or back if d is negative. The due times of
// timers don't change, so they fire sooner or later in real time. Unlike
// Advance, Skew doesn't wait for timers that become due.
func (c *Clock) Skew(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ahead += d
	c.resetRealTimerLocked()
}

// callLocked releases the lock while it calls t's function.
func (c *Clock) callLocked(t *Timer) {
	c.mu.Unlock()
	defer c.mu.Lock()
	t.run()
}

// Close cancels all pending timers. It doesn't wait for a function that is already
// running. Now keeps working.
func (c *Clock) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, t := range c.due {
		t.index = -1
	}
	c.due = nil
	c.resetRealTimerLocked()
}

// resetRealTimerLocked sets the real timer to fire when the earliest timer is
// due.
func (c *Clock) resetRealTimerLocked() {
	if c.next != nil {
		c.next.Stop()
		c.next = nil
	}
	if len(c.due) > 0 {
		c.next = time.AfterFunc(c.due[0].at.Sub(c.nowLocked()), c.runDueTimers)
	}
}

// runDueTimers runs the timers that are due.
func (c *Clock) runDueTimers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.due) > 0 && !c.due[0].at.After(c.nowLocked()) {
		c.callLocked(heap.Pop(&c.due).(*Timer))
	}
	c.resetRealTimerLocked()
}

// timers is a heap ordered by due time. The order of equal times is undefined.
type timers []*Timer

func (h timers) Len() int           { return len(h) }
func (h timers) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h timers) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *timers) Push(x any) {
	t := x.(*Timer)
	t.index = len(*h)
	*h = append(*h, t)
}

// Pop implements heap.Interface.
func (h *timers) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	t.index = -1
	return t
}
