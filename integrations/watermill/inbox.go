package watermill

import (
	"context"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// Inbox returns a middleware that runs a handler in a transaction of inbox. The
// same transaction records the message's UUID. If the UUID is already recorded,
// the message is acked without calling the handler. The handler gets the
// transaction from [Tx]. The middleware works with any subscriber, and takes the
// same options as dedup.Handler.
//
// Add the middleware to only one handler, after any other middleware. A second
// handler would skip the messages that the first has applied. To prevent that,
// the middleware returns broker.ErrInvalid for every message of a second
// handler.
//
// The handler must not return messages to publish, because they would be lost if
// the process stopped after the commit. If it does, the middleware rolls back
// and returns broker.ErrInvalid. Add outgoing messages to a dedup.Outbox in the
// transaction instead.
//
// If the handler calls Ack, that has no effect. If it calls Nack, the
// transaction is rolled back. With a [Subscriber], the handler can also return
// an error from broker.Poison or broker.Postpone, to dead-letter or delay the
// message.
func Inbox[T any](inbox *dedup.Inbox[T], options ...dedup.HandlerOption) message.HandlerMiddleware {
	var owner atomic.Pointer[string] // the name of the handler that the inbox serves
	return func(next message.HandlerFunc) message.HandlerFunc {
		handle := dedup.Handler(inbox, func(ctx context.Context, tx T, _ *broker.Delivery) error {
			return runInTransaction(context.WithValue(ctx, txKey{}, tx), next)
		}, options...)

		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			r, _ := ctx.Value(receivedKey{}).(*received)
			name := message.HandlerNameFromCtx(ctx)
			owner.CompareAndSwap(nil, &name)
			var err error
			if first := *owner.Load(); first != name {
				err = broker.Errorf(broker.ErrInvalid, nil, "inbox %s is already used by handler %q; give handler %q an inbox with another name", inbox.Consumer(), first, name)
			} else {
				err = handle(context.WithValue(ctx, messageKey{}, msg), deliveryOf(msg, r))
			}
			if r != nil {
				r.cause.Store(&err)
			}
			return nil, err
		}
	}
}

// Tx returns the transaction of the [Inbox] that runs the handler. ctx is the message's
// context, and T is the inbox's transaction type. Tx panics if there is no such transaction.
func Tx[T any](ctx context.Context) T {
	tx, ok := ctx.Value(txKey{}).(T)
	if !ok {
		panic("watermill: the context has no transaction of this type; add the Inbox middleware to the handler")
	}
	return tx
}

type (
	txKey      struct{}
	messageKey struct{}
)

// deliveryOf returns the delivery that msg came from, or builds one if msg comes from another
// subscriber or a middleware has changed its UUID. r may be nil.
func deliveryOf(msg *message.Message, r *received) *broker.Delivery {
	if r != nil && r.delivery.ID == msg.UUID {
		return r.delivery
	}
	return &broker.Delivery{Message: broker.Message{ID: msg.UUID, Body: msg.Payload, Headers: headersOf(msg.Metadata)}, Topic: message.SubscribeTopicFromCtx(msg.Context())}
}

// runInTransaction calls next with a copy of the message in ctx, so that the handler can't ack
// the message before the commit.
func runInTransaction(ctx context.Context, next message.HandlerFunc) error {
	msg := ctx.Value(messageKey{}).(*message.Message)
	inner := message.NewMessageWithContext(ctx, msg.UUID, msg.Payload)
	inner.Metadata = msg.Metadata
	produced, err := next(inner)
	switch {
	case err != nil:
		return err
	case !inner.Ack():
		return errNacked
	case len(produced) > 0:
		return broker.Errorf(broker.ErrInvalid, nil, "a handler with the Inbox middleware returned messages, which could be lost; add them to a dedup.Outbox in its transaction")
	}
	return nil
}
