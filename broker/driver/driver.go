// Package driver is for authors of adapters. An adapter implements [Conn], [Publisher]
// and [Receiver], and passes its Conn to [New], which returns the broker.Conn for users.
//
// New validates messages, refuses stale or repeated settles (the fence) and tracks
// health, the same way for every broker. So an adapter can rely on these rules:
//
//   - Publish gets only valid messages: an ID of 1 to broker.MaxID bytes without NUL,
//     no reserved header, a body and headers within Limits, and a Time.
//   - Receive has one caller at a time, and max is positive unless the receiver streams.
//   - Settle gets only unsettled deliveries whose lease and [Epoch] have not ended, and
//     repeats of a settle whose outcome was Pending or Unknown.
//   - Close is called once, after all calls that open, ensure or delete have returned.
//     After Close, only a repeated settle can reach the adapter. Its context is cancelled,
//     and the adapter must return the outcome that it remembers.
//
// An adapter must report the failures that it retries internally: see [Monitor]. It
// should implement [LimitedReceiver], [GroupedConn] and [DeclaringConn], and for speed
// [StreamingReceiver] or [PullingReceiver], and [MergingPublisher]. See
// docs/guides/writing-an-adapter.md.
package driver

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
)

// Conn is one broker's connection. It is safe for concurrent use.
type Conn interface {
	// OpenPublisher and OpenReceiver return broker.ErrNotFound if the entity is missing and the
	// broker can detect that. They return ErrInvalid for a name that the broker doesn't allow,
	// and ErrUnsupported for an option that it can't honour.
	OpenPublisher(ctx context.Context, topic string, o broker.PublisherOptions) (Publisher, error)
	OpenReceiver(ctx context.Context, subscription string, o broker.ReceiverOptions) (Receiver, error)
	// Ensure and Delete implement [broker.Admin]. If e.Group is set, Delete must remove only
	// e.Subscription and keep the topic; e.DeadLetter is then empty.
	Ensure(ctx context.Context, e broker.Entity) error
	Delete(ctx context.Context, e broker.Entity) error
	// As sets target to the SDK's own client, and reports whether it did.
	As(target any) bool
	// Close closes the SDK's client if the adapter created it. All publishers and receivers are
	// closed before it is called. It must leave no goroutine running, and return when ctx ends.
	Close(ctx context.Context) error
}

// GroupedConn is a Conn that has portable consumer groups. New resolves a group to its
// native name, so OpenReceiver gets that name, and Ensure and Delete get an entity with
// Group, Subscription and FanOut all set. After an entity with a group and a dead-letter
// topic, Ensure is called again for broker.Entity.DeadLetters.
type GroupedConn interface {
	Conn
	// Subscription returns the native name of e.Group of e.Topic, without contacting the
	// broker. Two different pairs must not get the same name, unless Ensure refuses the second.
	Subscription(e broker.Entity) (string, error)
}

// DeclaringConn is a Conn that knows its guarantees, which lets programs require them.
type DeclaringConn interface {
	Conn
	// Boundary returns the declared boundary of e on this connection. It uses the settings of
	// the existing entity if it may look them up. Otherwise it uses the settings of e and the
	// connection's options. A group is resolved as for Ensure.
	Boundary(ctx context.Context, e broker.Entity) (boundary.Boundary, error)
}

// Publisher sends to one topic. Publish is called concurrently.
type Publisher interface {
	// Publish sends msgs and fills receipts, which has the same length and holds zero
	// values. It returns when every receipt is known or ctx ends. A message that may have
	// reached the broker and has no response is Unknown, with an error that wraps
	// broker.ErrUnknownOutcome. A message that wasn't sent is Refused, and must not be
	// sent later. Publish must not keep msgs or their bodies. See [broker.Publisher] for
	// the whole contract.
	Publish(ctx context.Context, msgs []broker.Message, receipts []broker.Receipt)
	// Limits returns the topic's limits. It is called once, after the publisher is opened.
	Limits() broker.Limits
	As(target any) bool
	// Close cancels the calls in flight when ctx ends. Their messages are then Unknown.
	Close(ctx context.Context) error
}

// GivenPublisher is a Publisher that can skip copying bodies if the caller gives up ownership.
// Implement it if the SDK may still hold a message after Publish returns.
type GivenPublisher interface {
	Publisher
	// PublishGiven is like Publish, but the caller promises never to modify the Body of a
	// message whose receipt is Unknown.
	PublishGiven(ctx context.Context, msgs []broker.Message, receipts []broker.Receipt)
}

// Receiver receives from one subscription. Receive has one caller at a time. Settle is called
// concurrently.
type Receiver interface {
	// Receive adds up to max deliveries to out. It blocks for the first, and waits about one
	// round trip at most for the rest.
	//
	// If ctx ends, Receive adds the messages that have arrived and returns nil. If there are
	// none, it returns ctx's error. It must release messages that arrive later, unless the next
	// call takes them soon. If an error occurs after it has added deliveries, the next call
	// returns that error.
	//
	// Receive waits within ctx for a connection that recovers by itself, and returns permanent
	// errors.
	Receive(ctx context.Context, max int, out *Batch) error
	// Settle performs ops, in one request if the broker allows, and sets each Outcome. It
	// returns when every op has a response or ctx ends. An op with Again repeats an earlier
	// action on the same delivery, whose outcome was Pending or Unknown.
	Settle(ctx context.Context, ops []Op)
	As(target any) bool
	// AsDelivery sets target to the SDK's own message of a delivery.
	AsDelivery(t *Token, target any) bool
	// Close commits the finished settles, releases the unsettled deliveries if the broker
	// allows, and ends any Receive or Settle in flight. If it returns nil, all of the
	// receiver's epochs have ended. Work that doesn't finish within ctx may continue in the
	// background, for a limited time or until the connection is closed.
	Close(ctx context.Context) error
}

// LimitedReceiver is a Receiver that knows its subscription's limits. broker.Consume
// needs them to honour a delivery limit while it retries a message in the process,
// and to fetch no more than fits into a lease that can't be extended.
type LimitedReceiver interface {
	Receiver
	// ReceiverLimits returns the subscription's limits, without contacting the broker. It is
	// called often and concurrently, and its result may change.
	ReceiverLimits() broker.ReceiverLimits
}

// Op is one settlement for the adapter to send to the broker.
type Op struct {
	Settlement *broker.Settlement // the adapter reads Action, Delay and Reason, and sets Outcome
	Token      *Token
	Again      bool // a repeat of a settle whose outcome was Pending or Unknown
	// Untouched is set by the adapter if the op definitely had no effect, for example because
	// the connection was down or the dead-letter copy could not be published. The delivery then
	// stays unsettled, and any action is possible.
	Untouched bool
}

// Token is what an adapter needs to settle a delivery. New keeps it in the handle.
type Token struct {
	Epoch *Epoch // nil if the delivery belongs to no epoch
	Tag   uint64 // delivery tag, sequence, offset
	Sub   uint64 // partition, consumer sequence
	Ref   any    // the SDK's message; a pointer, so that no allocation is added
	// Native is optional. An adapter may clear data from Ref after a settle, because Ref shares
	// its memory with other deliveries. It can keep the data that AsDelivery still needs in
	// Native.
	Native any
}

// Epoch is the lifetime of a channel, a connection or an assignment. Once it has ended, settles
// of its deliveries are refused without contacting the broker. An adapter that ends an epoch
// voluntarily should call [Drain] first.
type Epoch struct {
	ended    atomic.Bool
	handlers handlerCount
}

// End ends the epoch. A nil epoch never ends.
func (e *Epoch) End() { e.ended.Store(true) }

// Ended reports whether the epoch has ended.
func (e *Epoch) Ended() bool { return e != nil && e.ended.Load() }

// Clock provides the time by which leases expire and waits are measured. If a broker has a
// clock that tests can advance, its adapter's Conn implements Clock.
type Clock interface {
	Now() time.Time
}
