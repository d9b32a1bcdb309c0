package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
)

const (
	// storingPatience is how long a group may fail to store an event before it counts as stalled.
	storingPatience = time.Minute
	// maxUnstored limits the events that are tracked. One is enough to report a stall.
	maxUnstored = 100
)

// observeStoring records the result of a delivery, which is nil or comes from [Group.leaveInBroker].
func (g *Group) observeStoring(ctx context.Context, id string, err error) {
	switch {
	case err == nil:
		g.unstored.remove(id)
	case ctx.Err() == nil && errors.Is(err, broker.ErrUnavailable):
		g.unstored.add(id, err, g.slowest.Timeout+storingPatience)
	}
}

// unstoredEvents tracks the deliveries that the database has neither applied nor stored. It tracks each
// event separately, because the others may succeed while a large one keeps failing.
type unstoredEvents struct {
	mu   sync.Mutex
	byID map[string]unstoredEvent
}

type unstoredEvent struct {
	firstFailure time.Time
	failedFor    time.Duration // until the last failure
	err          error
	expires      time.Time
}

// add records a failure. If no other one follows within lifetime, the event is forgotten, because
// another replica has probably taken it.
func (u *unstoredEvents) add(id string, err error, lifetime time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireLocked()
	e, isKnown := u.byID[id]
	if !isKnown && len(u.byID) == maxUnstored {
		return
	}

	now := time.Now()
	if !isKnown {
		e.firstFailure = now
	}
	e.failedFor = now.Sub(e.firstFailure)
	e.err = err
	e.expires = now.Add(lifetime)

	if u.byID == nil {
		u.byID = map[string]unstoredEvent{}
	}
	u.byID[id] = e
}

func (u *unstoredEvents) remove(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, id)
}

// check returns an error if the failures of an event span [storingPatience]. It omits the ID, because
// /health needs no token.
func (u *unstoredEvents) check() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireLocked()
	for _, e := range u.byID {
		if e.failedFor >= storingPatience {
			return fmt.Errorf("has failed to store an event for %s: %w", e.failedFor.Round(time.Second), e.err)
		}
	}
	return nil
}

func (u *unstoredEvents) expireLocked() {
	now := time.Now()
	maps.DeleteFunc(u.byID, func(_ string, e unstoredEvent) bool { return now.After(e.expires) })
}
