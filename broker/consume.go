package broker

import (
	"context"
	"errors"
)

// Handler processes one delivery. Its result decides how the message is settled:
//
//   - nil acks the message.
//   - [Poison] dead-letters it.
//   - [Postpone] retries it later, without counting a failure.
//   - Any other error, or a panic, counts as a failure, and the message is retried.
//
// d is the handler's own copy, and changing its fields has no effect on [Consume]. A retry
// shares the bytes of Body and Headers, so don't modify those in place. A handler may ack,
// nack or dead-letter d itself. If its result then leads to a different settle, the first
// one applies and ErrorHook receives ErrConflict.
//
// ctx has the values of Consume's context but is not cancelled with it, so that a handler
// can finish. It ends with the cause ErrLeaseLost if the message passes to another
// consumer. It also ends after HandlerTimeout, after DrainTimeout, and soon after the
// handler returns.
type Handler func(ctx context.Context, d *Delivery) error

// Consume receives from r and calls h for each delivery, until ctx ends or r fails
// permanently. It blocks. Nothing else may receive from r meanwhile, and r stays open.
//
// # Semantics
//
// AtLeastOnce handles a message and then settles it. Nothing is lost, but a message is
// redelivered after a crash, a lost lease or a lost response. For exactly-once effects, use
// AtLeastOnce with a dedup store in the handler.
//
// AtMostOnce acks first. It handles a message only if the ack is Confirmed, or Sent if the
// protocol has no confirmation. Pending and Unknown acks are repeated for up to
// SettleTimeout. A handler's error goes to the hook, and the message is not retried.
//
// # Order
//
// Deliveries with the same Key are handled one at a time, in the order they arrived. A keyed
// message that fails stays in flight and is retried before the later messages of its key.
// Delivery.Attempt doesn't count these retries, but Consume dead-letters the message after
// Entity.MaxDeliveries failures if the receiver knows that limit (see [ReceiverLimits]). Its
// key then continues. A failed message without a key is nacked with the delay.
//
// In some cases Consume nacks a keyed message instead, together with the later messages of its
// key. It does so if the lease would end before the retry, if a [Postpone] is longer than
// Backoff.Max, if the message has waited too long for a worker, or if Consume ends. The order
// then depends on the broker; see Entity.Ordered.
//
// # Protecting healthy messages
//
// If five different messages fail with no success in between, Consume assumes an outage. It
// keeps the failed messages in flight, and fetches only a few new ones to test for a recovery.
// It dead-letters none of them until a handler succeeds or ConsumeOptions.MaxOutage has passed.
//
// Messages that wait for a retry, and the later messages of their keys, don't count against
// the prefetch limit, up to 2,048 of them.
//
// If the subscription has a delivery limit, messages that keep being redelivered run one at a
// time, in an order that reverses with each delivery. A message that crashes the process
// therefore doesn't take the other messages in flight to the dead-letter queue. On an ordered
// subscription, it still takes the later messages of its own key. On an unordered subscription,
// the messages of a key can change places in their last two deliveries.
//
// If Consume has messages and makes no progress, it reports [ErrStalled] to the hook and in
// [Health].
//
// # Leases
//
// Leases are extended in batches, LeaseMargin before they end or slightly earlier. If a lease
// is lost or a partition moves, the handler's context ends with the cause ErrLeaseLost, and its
// result is not settled. No handler starts for a delivery that is [Delivery.Stale].
//
// If leases can't be extended, Consume times its handlers and fetches only as many
// deliveries as they can finish in time. A delivery that has waited too long is nacked.
//
// # Settling
//
// Finished deliveries are settled in batches. A settle without a response is repeated until
// the lease ends. Pending outcomes count as done, and are checked with later settles and at
// the end. If the broker can't delay a nack, the message stays in flight for the delay. A
// message that can't be dead-lettered is nacked with Backoff.Max and reported to the hook.
// It is never acked.
//
// # Shutdown
//
// When ctx ends, Consume stops receiving. Running handlers continue for up to DrainTimeout,
// and their results are settled. Deliveries that have not started are nacked at once, with
// these exceptions, which are still handled within DrainTimeout:
//
//   - deliveries that are near Entity.MaxDeliveries;
//   - on a log, deliveries that precede a started one, which couldn't be committed otherwise;
//   - with AtMostOnce, deliveries that are already acked.
//
// Consume then returns nil, whatever the cause of ctx. If a handler is still running
// SettleTimeout after DrainTimeout, Consume leaves its message unsettled and returns
// ErrUnknownOutcome.
//
// If Receive fails with ErrClosed, ErrNotFound, ErrUnauthorized, ErrInvalid, ErrConflict or
// ErrUnsupported, Consume shuts down in the same way and returns that error. Other errors go
// to the hook, and Receive is called again after a pause.
func Consume(ctx context.Context, r Receiver, h Handler, o ConsumeOptions) error {
	if r == nil || h == nil {
		return Errorf(ErrInvalid, nil, "consume: a receiver and a handler are required")
	}
	if err := o.validate(); err != nil {
		return err
	}
	return newConsumer(ctx, r, h, o).run()
}

// final reports whether repeating the call that returned err is useless.
func final(err error) bool {
	for _, kind := range []error{ErrClosed, ErrNotFound, ErrUnauthorized, ErrInvalid, ErrConflict, ErrUnsupported} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}
