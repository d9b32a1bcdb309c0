// Package redrive connects package deadletter with the adapters and package driver. It defines
// how a redriven copy reaches only the group that failed, and how a removal is checked before
// anything is published.
package redrive

import (
	"context"

	"github.com/onceline/onceline/broker"
)

// MovedHeader marks a dead-lettered message that a bridge has moved.
const MovedHeader = "bridge-dead-letter"

// PathHeader is bridge.PathHeader.
const PathHeader = "bridge-path"

// Router is implemented by an adapter's connection. broker.Conn.As provides it.
type Router interface {
	// RedriveRoute returns the route to the group in which m failed. m.SourceTopic is topic or
	// unknown, and m.Source may be unknown. The result is reused for other messages with the same
	// Source and SourceTopic.
	//
	// The error is broker.ErrNotFound if the group doesn't exist, and broker.ErrUnroutable if
	// the group may not get a copy.
	RedriveRoute(ctx context.Context, m *broker.DeadLetteredMessage, topic string) (Route, error)
}

// Resolver returns e with the native name of its group in Subscription. broker.Conn.As provides it.
type Resolver func(e broker.Entity) (broker.Entity, error)

// Route is the way back to one group. The zero Route publishes to the topic, for all its groups.
type Route struct {
	// Queue, if set, is the group's own queue. Its publisher is opened with [Direct].
	Queue string
	// Group, if set, is the name to which a copy in the topic is addressed. See [Addressee].
	Group string
	// Prepare, if not nil, adjusts the copy of m. After an error, m stays a dead letter.
	Prepare func(m *broker.DeadLetteredMessage, c *Copy) error
	// Fallback, if not nil, returns the route through the topic, for credentials that may not send to Queue.
	Fallback func(context.Context) (Route, error)
}

// Copy is a redriven message, with the name of its topic or queue.
type Copy struct {
	broker.Message
	To string
	// Topic is the topic that receivers report, if that is not To.
	Topic string
}

type directKey struct{}

// Direct returns the context with which OpenPublisher opens a [Route.Queue].
func Direct(ctx context.Context) context.Context { return context.WithValue(ctx, directKey{}, true) }

// IsDirect reports whether ctx is a result of [Direct].
func IsDirect(ctx context.Context) bool { return ctx.Value(directKey{}) != nil }

// Destinations returns the topic for a dead letter. The result depends only on its SourceTopic.
type Destinations func(*broker.DeadLetteredMessage) string

type destinationsKey struct{}

// WithDestinations returns a context in which deadletter.Redrive uses d instead of its topic, so
// that one scan serves several topics.
func WithDestinations(ctx context.Context, d Destinations) context.Context {
	return context.WithValue(ctx, destinationsKey{}, d)
}

// DestinationsOf returns the Destinations of ctx, or nil.
func DestinationsOf(ctx context.Context) Destinations {
	d, _ := ctx.Value(destinationsKey{}).(Destinations)
	return d
}

type strictKey struct{}

// Strict returns a context in which [Unchecked] refuses.
func Strict(ctx context.Context) context.Context { return context.WithValue(ctx, strictKey{}, true) }

// Unchecked handles a group that can't be checked. cause should name the missing permission. In a
// [Strict] context, Unchecked returns broker.ErrUnroutable. Otherwise it calls warn and returns nil,
// because a role that may only publish has always been able to redrive.
func Unchecked(ctx context.Context, warn func(error), group string, cause error) error {
	if ctx.Value(strictKey{}) != nil {
		return broker.Errorf(broker.ErrUnroutable, nil, "can't check that %s will get the copy: %v", group, cause)
	}
	warn(broker.Errorf(broker.ErrUnauthorized, cause, "redrive: can't check that %s will get the copies; --strict or Options.Strict leaves such messages", group))
	return nil
}
