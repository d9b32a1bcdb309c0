package engine

import (
	"fmt"
	"sync"
	"time"
)

// stallMargin is how long beyond its timeout a group with due events may go without ending an attempt.
const stallMargin = time.Minute

// progress tracks how long a group has had due events without ending an attempt.
type progress struct {
	mu    sync.Mutex
	since time.Time // zero if no event is due
}

// observe records the result of a poll.
func (p *progress) observe(hasDueEvents bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !hasDueEvents:
		p.since = time.Time{}
	case p.since.IsZero():
		p.since = time.Now()
	}
}

func (p *progress) attemptEnded() { p.observe(false) }

// Stall returns an error if the group has stored events that are due, but has ended no attempt for a
// minute beyond its timeout, or if it has failed to store an event for a minute. The consumer's own
// health covers the deliveries that wait.
func (g *Group) Stall() error {
	if _, err := g.rate.state(); err != nil {
		return fmt.Errorf("%s runs no handler, because the function of RateLimit fails: %w", g.Consumer, err)
	}
	if err := g.unstored.check(); err != nil {
		return fmt.Errorf("%s %w", g.Consumer, err)
	}

	g.progress.mu.Lock()
	defer g.progress.mu.Unlock()
	since := g.progress.since
	if since.IsZero() || time.Since(since) <= g.slowest.Timeout+stallMargin {
		return nil
	}
	return fmt.Errorf("%s has due events, but has ended no attempt for %s", g.Consumer, time.Since(since).Round(time.Second))
}
