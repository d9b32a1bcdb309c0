package queue

import (
	"context"
	"math"

	amqp "github.com/rabbitmq/amqp091-go"
)

// This file keeps a channel's frames from overlapping its close, which a consumer timeout can
// start at any moment. The SDK doesn't do that. It would pass one call's response to the other,
// or send a frame after the close, for which the broker ends the whole connection.

// allRequests is the weight with which a close excludes every other frame.
const allRequests = math.MaxInt32

// request runs call, which sends a request on the channel. It waits for a close in progress.
func (c *channel) request(call func() error) error {
	_ = c.requests.Acquire(context.Background(), 1) // fails only if its context ends
	defer c.requests.Release(1)
	return call()
}

// cancelConsumer sends basic.cancel. With noWait, it doesn't wait for the response.
func (c *channel) cancelConsumer(tag string, noWait bool) error {
	return c.request(func() error { return c.ch.Cancel(tag, noWait) })
}

// sendSettle runs write, which sends a settle frame. If the channel is closing, it sends
// nothing and returns amqp.ErrClosed.
func (c *channel) sendSettle(write func() error) error {
	if !c.requests.TryAcquire(1) {
		return amqp.ErrClosed
	}
	defer c.requests.Release(1)
	return write()
}

func (c *channel) nack(tag uint64, multiple, requeue bool) error {
	return c.sendSettle(func() error { return c.ch.Nack(tag, multiple, requeue) })
}

func (c *channel) reject(tag uint64, requeue bool) error {
	return c.sendSettle(func() error { return c.ch.Reject(tag, requeue) })
}
