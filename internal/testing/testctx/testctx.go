// Package testctx gives tests a context that expires on an event instead of after a
// time, which a busy machine could reach too early.
package testctx

import (
	"context"
	"testing"
	"time"
)

// Until returns a context that ends with [context.DeadlineExceeded] once wait
// has returned, and not at a fixed time. A typical wait is the WaitHit method of
// an injected fault. The context passed to wait ends after a minute, or with the
// test. The test fails if wait returns an error.
func Until(t testing.TB, wait func(context.Context) error) context.Context {
	c := expiring{context.Background(), make(chan struct{})}
	go func() {
		defer close(c.done)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := wait(ctx); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { <-c.done })
	return c
}

type expiring struct {
	context.Context
	done chan struct{}
}

func (c expiring) Done() <-chan struct{} { return c.done }

func (c expiring) Err() error {
	select {
	case <-c.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}
