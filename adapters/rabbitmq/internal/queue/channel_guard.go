package queue

import (
	"context"
	"math"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/semaphore"
)

// guardedChannel keeps a channel's frames from overlapping its close, which another goroutine
// can start at any moment. The SDK doesn't do that. It would pass one call's response to the
// other, or send a frame after the close, for which the broker ends the whole connection
// (RMQ-F-703).
type guardedChannel struct {
	s       *session
	ch      *amqp.Channel
	senders *semaphore.Weighted // held with weight 1 to send frames, and allSenders to close
	closing atomic.Bool
}

const allSenders = math.MaxInt32

func newGuardedChannel(s *session, ch *amqp.Channel) *guardedChannel {
	return &guardedChannel{s: s, ch: ch, senders: semaphore.NewWeighted(allSenders)}
}

// alive reports whether the channel is open. A close may be in progress.
func (c *guardedChannel) alive() bool { return !c.ch.IsClosed() }

// request runs call, which sends a request on the channel. It waits for a close in progress.
// Calls must not nest, and the caller must not hold channel.mu, which a commit locks during
// its close.
func (c *guardedChannel) request(call func() error) error {
	_ = c.senders.Acquire(context.Background(), 1) // fails only if its context ends
	defer c.senders.Release(1)
	return call()
}

// trySend runs write, which sends a frame that has no response. If the channel is closing, it
// sends nothing and returns amqp.ErrClosed.
func (c *guardedChannel) trySend(write func() error) error {
	if !c.senders.TryAcquire(1) {
		return amqp.ErrClosed
	}
	defer c.senders.Release(1)
	return write()
}

// closeAfter waits for the calls in progress, runs last if it is not nil, and closes the
// channel. No other goroutine can send frames meanwhile, and last must use c.ch directly.
//
// If a close has already begun, closeAfter returns nil at once and doesn't run last.
func (c *guardedChannel) closeAfter(last func()) error {
	if c.closing.Swap(true) {
		return nil
	}
	defer c.s.watchdog()()
	_ = c.senders.Acquire(context.Background(), allSenders) // fails only if its context ends
	defer c.senders.Release(allSenders)
	if last != nil {
		last()
	}
	return c.ch.Close()
}

// cancelConsumer sends basic.cancel and waits for the response.
func (c *guardedChannel) cancelConsumer(tag string) error {
	return c.request(func() error { return c.ch.Cancel(tag, false) })
}
