package relayhub

import (
	"context"
	"sync/atomic"
)

// verifications lets relays that start together share a check of the store, which takes many queries.
type verifications struct {
	begun    atomic.Uint64
	lock     chan struct{} // held during a check; guards the fields below
	finished uint64        // the number of the last check that wasn't canceled
	err      error         // the result of that check
}

// Verify returns the result of a check of the store that began after this call did. If a concurrent
// caller has run such a check, Verify returns that result. Otherwise it calls check.
func (h *Hub) Verify(ctx context.Context, check func() error) error {
	v := &h.verifications
	earlier := v.begun.Load()
	select {
	case v.lock <- struct{}{}:
		defer func() { <-v.lock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if v.finished > earlier {
		return v.err
	}
	number := v.begun.Add(1)
	err := check()
	if ctx.Err() == nil {
		v.finished, v.err = number, err
	}
	return err
}
