// Package slowlink limits the messages that a receiver requests at a time, after a response was too
// large for the link.
package slowlink

import (
	"errors"
	"sync"
	"time"
)

// ErrTooSlow explains why the messages of a response were not received.
var ErrTooSlow = errors.New("the response did not arrive in time, so the link may be too slow for its messages")

const (
	// lifetime is how long a limit applies. It must end, because a poll that waits at the broker looks
	// like a slow download, and so can keep the limit low on a fast link.
	lifetime = time.Hour

	// quickPoll is a third of the time that the adapters allow for a download, so that twice as many
	// messages still arrive in time.
	quickPoll = 10 * time.Second / 3
)

// Limit bounds the messages that the open polls of one receiver request in total. There is no bound
// until Shrink is called. The zero value is ready, and is safe for concurrent use.
type Limit struct {
	mu        sync.Mutex
	requested int // by the open polls
	allowed   int
	until     time.Time // allowed applies until then
}

// Shrink lowers the limit to one message, and reports whether there was no limit before.
func (l *Limit) Shrink() (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first = !time.Now().Before(l.until)
	l.allowed = 1
	l.until = time.Now().Add(lifetime)
	return first
}

// Cap lowers n to the limit. It is for a caller that counts its open polls itself, and reserves nothing.
func (l *Limit) Cap(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.until) {
		return min(n, l.allowed)
	}
	return n
}

// Reserve returns how many of n messages the receiver's main poll may request, which is at least one.
func (l *Limit) Reserve(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.until) {
		n = min(n, max(l.allowed-l.requested, 1))
	}
	l.requested += n
	return n
}

// ReserveExtra is Reserve for any further poll. It returns zero if that poll must not be sent.
func (l *Limit) ReserveExtra(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.until) {
		taken := max(l.requested, 1) // the main poll may be about to start
		n = min(n, max(l.allowed-taken, 0))
	}
	l.requested += n
	return n
}

// Release ends a poll's reservation. The limit grows if the poll received messages quickly, compared
// with its timeout and their lease, and falls if it received them slowly.
func (l *Limit) Release(reserved, received int, took, lease time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requested -= reserved
	if took < min(quickPoll, lease/3) {
		l.allowed += received
	} else {
		l.allowed = max(l.allowed-(received+1)/2, 1)
	}
}
