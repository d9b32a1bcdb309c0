package bench

import (
	"context"
	"sync"
)

// Barrier lets several probes, its members, share one restart or kill of a server, because that
// action is slow. The action runs once, when every member is waiting for it or has finished. A
// nil *Barrier acts as a barrier with one member.
type Barrier struct {
	mu             sync.Mutex
	members        int // members that haven't finished
	waiting        int // members that are blocked in arrive
	awaitingOthers int // members that are blocked in awaitOthers
	round          *round
	othersBlocked  chan struct{} // closed and replaced to release the members in awaitOthers
}

// round is one run of the shared action.
type round struct {
	begun bool
	turn  chan struct{} // receives one token, for the member that runs the action
	done  chan struct{} // closed after err is set
	err   error
}

func NewBarrier(members int) *Barrier {
	return &Barrier{members: members, round: newRound(), othersBlocked: make(chan struct{})}
}

func newRound() *round { return &round{turn: make(chan struct{}, 1), done: make(chan struct{})} }

// Size returns the number of unfinished members, including the caller.
func (m *Barrier) Size() int {
	if m == nil {
		return 1
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.members
}

// advanceLocked must be called after each change of the counts. It does nothing unless every
// member is blocked. If some members are blocked in awaitOthers, it releases them. Otherwise it
// starts the action.
func (m *Barrier) advanceLocked() {
	switch {
	case m.awaitingOthers > 0 && m.waiting+m.awaitingOthers == m.members:
		m.awaitingOthers = 0
		close(m.othersBlocked)
		m.othersBlocked = make(chan struct{})
	case m.waiting > 0 && m.waiting == m.members && !m.round.begun:
		m.round.begun = true
		m.round.turn <- struct{}{}
	}
}

// arrive blocks until all members have called it. One of them then runs the action, and all
// return its error. If ctx ends before the action has started, arrive returns the context's
// cause instead.
func (m *Barrier) arrive(ctx context.Context, action func() error) error {
	if m == nil {
		return action()
	}
	m.mu.Lock()
	r := m.round
	m.waiting++
	m.advanceLocked()
	m.mu.Unlock()
	select {
	case <-r.turn:
		return m.runAction(r, action)
	case <-r.done:
		return r.err
	case <-ctx.Done():
	}
	m.mu.Lock()
	if !r.begun {
		m.waiting--
		m.advanceLocked()
		m.mu.Unlock()
		return context.Cause(ctx)
	}
	m.mu.Unlock()
	select { // the action is due, and this member may be the one that must run it
	case <-r.turn:
		return m.runAction(r, action)
	case <-r.done:
		return r.err
	}
}

func (m *Barrier) runAction(r *round, action func() error) error {
	r.err = action()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting, m.round = 0, newRound()
	m.advanceLocked()
	close(r.done)
	return r.err
}

// awaitOthers blocks until every other member is blocked in arrive or in awaitOthers. The caller
// can then take a last step and call arrive, without a long wait before the action.
func (m *Barrier) awaitOthers(ctx context.Context) error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	othersBlocked := m.othersBlocked
	m.awaitingOthers++
	m.advanceLocked()
	m.mu.Unlock()
	select {
	case <-othersBlocked:
		return nil
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.othersBlocked == othersBlocked { // otherwise this member has already been released
		m.awaitingOthers--
		m.advanceLocked()
	}
	return context.Cause(ctx)
}

// Leave removes a member that has finished.
func (m *Barrier) Leave() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.members--
	m.advanceLocked()
}
