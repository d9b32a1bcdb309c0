package relayhub

import (
	"context"
	"slices"
)

// Priority decides how a request for a connection waits.
type Priority int

const (
	// Normal requests are served in order.
	Normal Priority = iota
	// Urgent requests go first. They record results, and a delay would cause a resend.
	Urgent
	// Failing requests come from relays whose broker accepts nothing. Together they get only a
	// quarter of the share, so that the other topics rarely wait for them. That may be the only
	// connection, so they also don't get two in a row while another request waits.
	Failing
	priorities
)

type waiter struct {
	priority Priority
	ready    chan struct{}
}

// defaultPool is the assumed size of a pool whose size is unknown or unlimited.
const defaultPool = 20

// Reserve raises the relays' share to at least the given number of connections.
func (h *Hub) Reserve(workers int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.workers = max(h.workers, workers)
}

// shareLocked returns how many connections the relays may use at once. That is a quarter of the
// pool, or two if that leaves at least half of a small pool.
func (h *Hub) shareLocked() int {
	pool := h.store.PoolSize()
	if pool <= 0 {
		pool = defaultPool
	}
	return max(pool/4, min(pool/2, 2), 1, h.workers)
}

// Acquire waits until the caller may use one connection, or until ctx ends.
func (h *Hub) Acquire(ctx context.Context, p Priority) (release func(), err error) {
	w := &waiter{p, make(chan struct{})}
	h.mu.Lock()
	if p == Urgent {
		others := slices.IndexFunc(h.queue, func(w *waiter) bool { return w.priority != Urgent })
		if others < 0 {
			others = len(h.queue)
		}
		h.queue = slices.Insert(h.queue, others, w)
	} else {
		h.queue = append(h.queue, w)
	}
	h.grantLocked()
	h.mu.Unlock()
	release = func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if i := slices.Index(h.queue, w); i >= 0 {
			h.queue = slices.Delete(h.queue, i, i+1)
			return
		}
		h.busy[p]--
		h.grantLocked()
	}
	select {
	case <-w.ready:
		return release, nil
	case <-ctx.Done():
		release()
		return nil, context.Cause(ctx)
	}
}

// grantLocked gives the free connections to the first waiters that may have one.
func (h *Hub) grantLocked() {
	share := h.shareLocked()
	yield := h.lastGranted == Failing && h.waitingLocked() > 0
	for i := 0; i < len(h.queue) && h.busy[Normal]+h.busy[Urgent]+h.busy[Failing] < share; {
		w := h.queue[i]
		if w.priority == Failing && (h.busy[Failing] >= max(share/4, 1) || yield) {
			i++
			continue
		}
		h.queue = slices.Delete(h.queue, i, i+1)
		h.busy[w.priority]++
		close(w.ready)
		h.lastGranted, i = w.priority, 0 // a request that was passed over may be next
		yield = w.priority == Failing && h.waitingLocked() > 0
	}
}

// Waiting returns the number of requests that wait for a connection, apart from [Failing] ones.
func (h *Hub) Waiting() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.waitingLocked()
}

func (h *Hub) waitingLocked() (n int) {
	for _, w := range h.queue {
		if w.priority != Failing {
			n++
		}
	}
	return n
}
