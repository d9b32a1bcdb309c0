package onceline

import (
	"cmp"
	"context"
	"database/sql"
)

// poolShares limits the connections that the service's own work takes. The relay limits itself to a
// quarter of the pool. A pool of seven or more connections has some left for the application.
type poolShares struct {
	handlers semaphore // transactions in which a handler runs
	retries  semaphore // the part of handlers that retries may take
	table    semaphore // short transactions on the table of failed messages
	// interrupted lets only one message run whose last attempt may have crashed the process.
	// Otherwise the messages that were in flight with the culprit would crash with it again.
	interrupted semaphore
}

func sharePool(db *sql.DB) poolShares {
	size := cmp.Or(db.Stats().MaxOpenConnections, 20)
	return poolShares{handlers: newSemaphore(size / 2), retries: newSemaphore(size / 4), table: newSemaphore(size / 6), interrupted: newSemaphore(1)}
}

// semaphore limits concurrency. It is a channel, so that waiting works in testing/synctest.
type semaphore chan struct{}

func newSemaphore(n int) semaphore { return make(semaphore, max(n, 1)) }

func (s semaphore) release() { <-s }

func (s semaphore) tryAcquire() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

// do runs f while it holds s. It returns the cause of ctx if that ends first.
func (s semaphore) do(ctx context.Context, f func() error) error {
	release, err := acquire(ctx, s)
	if err != nil {
		return err
	}
	defer release()
	return f()
}

// acquire acquires all of the semaphores in order, or none if ctx ends.
func acquire(ctx context.Context, all ...semaphore) (release func(), err error) {
	held := 0
	release = func() {
		for _, s := range all[:held] {
			s.release()
		}
	}
	for ; held < len(all); held++ {
		select {
		case all[held] <- struct{}{}:
		case <-ctx.Done():
			release()
			return nil, context.Cause(ctx)
		}
	}
	return release, nil
}
