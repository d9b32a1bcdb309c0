package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// Handler does the work for one delivery. What it returns decides what becomes
// of the message: nil acks it, [Poison] dead-letters it, [Postpone] gives it back
// for later without counting an attempt, any other error, and a panic, is a
// failed attempt. A handler may settle d itself; what it returned is then told
// to the broker once more and answered from the handle, and a contradiction is
// an ErrConflict in the hook.
//
// ctx carries the values of Consume's context but not its cancel, so that a
// handler may finish. It ends with the cause ErrLeaseLost when the message has
// passed to somebody else, with the end of DrainTimeout, and some time after the
// handler returned: don't keep it.
type Handler func(ctx context.Context, d *Delivery) error

// ConsumeOptions says how [Consume] works. The zero value is a good start.
type ConsumeOptions struct {
	// Semantics is AtLeastOnce (handle, then settle) or AtMostOnce (settle, then
	// handle).
	Semantics Semantics
	// Workers is how many handlers run at most at the same time; with 1 there
	// are never two. Zero means 8.
	Workers int
	// Batch is how many deliveries one Receive asks for at most. Zero means as many
	// as MaxInFlight allows.
	Batch int
	// MaxInFlight is how many deliveries are in flight at most: waiting, being
	// handled, or without the broker's answer to their settle.
	//
	// Zero adapts to the handlers: Consume fetches two deliveries per worker, and as
	// many more as the handlers finish in four round trips or 200 ms, up to 2,048
	// and 64 MiB. Those that wait for the answer to their ack are extra. With
	// AtMostOnce zero means one per worker, because a crash loses what is in flight.
	MaxInFlight int
	// Unordered spreads deliveries over the workers whatever their Key.
	//
	// It is not for a subscription that takes the acks of a key in order alone
	// (boundary.InOrder: Pub/Sub with ordering and exactly-once delivery).
	// There the ack or dead letter of a message that is done before an earlier one
	// of its key is refused. It is not asked again: the hook gets an ErrConflict
	// that says so, the key waits for the end of the lease, and the message is
	// delivered and handled again, which counts towards Entity.MaxDeliveries.
	Unordered bool

	// MaxAttempts is how often a handler may fail for one message before the message
	// is dead-lettered. Zero leaves that to Entity.MaxDeliveries.
	//
	// Each Consume counts the failures that it has seen itself, for the last ten
	// thousand failing messages. Deliveries that no handler saw don't count, nor do
	// postponements. Other consumers and a restart count from zero, so set
	// Entity.MaxDeliveries too: only that stops a message which kills the process.
	MaxAttempts int
	// Backoff is the delay after which a failed message is handled again, by its
	// attempts, and the pause after a failed Receive.
	Backoff Backoff

	// LeaseMargin is how long before its end a lease is extended. Zero means a
	// third of the lease; no more than half of it is taken.
	LeaseMargin time.Duration
	// DrainTimeout is how long running handlers may go on when Consume ends.
	// Zero means 20 s.
	DrainTimeout time.Duration
	// SettleTimeout bounds one call of Settle. Zero means 10 s.
	SettleTimeout time.Duration

	// ErrorHook gets every error that isn't returned: those of handlers, of
	// settles and of Receive, and background errors (see [WatchErrors]). It is called
	// concurrently and must not block. Nil logs by slog.
	ErrorHook func(error)
	// Rand returns numbers in [0, 1) for the jitter. Nil takes math/rand/v2.
	Rand func() float64
}

func (o ConsumeOptions) withDefaults() ConsumeOptions {
	if o.Workers <= 0 {
		o.Workers = 8
	}
	if o.MaxInFlight <= 0 {
		o.MaxInFlight = 8 * o.Workers
		if o.Semantics == AtMostOnce {
			o.MaxInFlight = o.Workers
		}
	}
	o.Backoff = o.Backoff.withDefaults()
	if o.DrainTimeout <= 0 {
		o.DrainTimeout = 20 * time.Second
	}
	if o.SettleTimeout <= 0 {
		o.SettleTimeout = 10 * time.Second
	}
	if o.ErrorHook == nil {
		o.ErrorHook = logError
	}
	o.Rand = randomOr(o.Rand)
	return o
}

func logError(err error) {
	if _, ok := Postponed(err); ok {
		slog.Debug("consume", "error", err)
		return
	}
	slog.Warn("consume", "error", err)
}

// Consume receives from r and runs h for each delivery until ctx ends or r
// can't go on. It blocks; r is its own for that time, and stays open.
//
// # Semantics
//
// AtLeastOnce handles and then settles. Nothing is lost; after a crash, a lost
// lease or a lost answer a message comes again. Exactly-once effects are
// AtLeastOnce with a dedup store in the handler.
//
// AtMostOnce acks first and hands over only what the broker Confirmed, or Sent
// where the protocol has no answer. Pending and Unknown are asked again for up
// to SettleTimeout; what is still neither then isn't handled. A handler's error
// goes to the hook and the message is not tried again.
//
// # Order
//
// Deliveries of one Key are handled one at a time, in the order they arrived. A keyed
// message that fails stays in flight, with its lease extended, and is handled again
// before those behind it. Delivery.Attempt doesn't count these retries, but Consume
// dead-letters the message after Entity.MaxDeliveries failures if the receiver knows
// that limit (see [ReceiverLimits]). Without any limit a key that keeps failing can fill
// MaxInFlight. A dead-lettered message doesn't hold up its key. A failed message
// without a key is nacked with the delay.
//
// A keyed message is nacked, together with those behind it, when its lease can't cover
// the delay, when Consume ends, and after a [Postpone] for longer than Backoff.Max.
// The order then depends on the broker's order over redelivery (Entity.Ordered).
//
// # Leases
//
// Leases are extended in batches, LeaseMargin before they end. When a lease is lost the
// handler's context ends with the cause ErrLeaseLost and its result is not settled. No
// handler starts for a delivery that is [Delivery.Stale].
//
// Where leases can't be extended, Consume measures its handlers and fetches only what
// they can finish in time. A delivery that has waited too long is nacked unhandled.
//
// # Settling
//
// Finished deliveries are settled in batches. A settle that gets no answer is repeated
// until the lease ends. Pending outcomes count as done and are checked along with later
// settles and at the end. If the broker can't delay a nack, the message waits here and
// takes a place of MaxInFlight. A message that can't be dead-lettered is nacked with
// Backoff.Max and reported to the hook; it is never acked.
//
// # End
//
// When ctx ends, receiving stops. Running handlers go on, with a context that
// lives until DrainTimeout; what hasn't started is given back at once; what has
// finished is settled. Then Consume returns nil, whatever ended ctx: the caller
// knows why. AtMostOnce what is acked is still handled, within DrainTimeout.
//
// A Receive that fails for good (ErrClosed, ErrNotFound, ErrUnauthorized,
// ErrInvalid, ErrConflict, ErrUnsupported) ends Consume the same way, with that
// error. Other errors go to the hook, and Receive is called again after a pause.
//
// A handler that doesn't return after its context has ended is left behind
// SettleTimeout after DrainTimeout, with an error that says so; its message is
// not settled.
func Consume(ctx context.Context, r Receiver, h Handler, o ConsumeOptions) error {
	if r == nil || h == nil {
		return Errorf(ErrInvalid, nil, "consume: no receiver or no handler")
	}
	if o.Semantics > AtMostOnce {
		return Errorf(ErrInvalid, nil, "consume: %s", o.Semantics)
	}
	c := newConsumer(ctx, r, h, o)
	defer WatchErrors(r, func(err error) { c.report(fmt.Errorf("consume: %w", err)) })()
	var stream Streamer
	c.streaming = o.Semantics == AtLeastOnce && provides(r, &stream) && stream != nil
	c.start()
	if c.streaming {
		stream.StartStream()
	}
	err := c.receive()
	if c.streaming {
		ctx, cancel := context.WithTimeout(c.settling, c.o.SettleTimeout)
		stream.StopStream(ctx)
		cancel()
		c.mu.Lock()
		c.streaming = false
		c.mu.Unlock()
		wake(c.wakeSettle)
	}
	return errors.Join(err, c.end())
}

// receive calls Receive until ctx ends or it fails for good.
func (c *consumer) receive() error {
	failures := 0
	for {
		req := c.reserve()
		if c.ctx.Err() != nil {
			return nil
		}
		ds, err := c.r.Receive(req.ctx, req.max)
		interrupted := req.ctx.Err() != nil
		if req.interrupt != nil {
			req.interrupt()
		}
		if len(ds) > 0 {
			failures = 0
			c.accept(ds, req.call)
		}
		switch {
		case c.ctx.Err() != nil:
			return nil
		case interrupted && errors.Is(err, context.Canceled):
			continue
		case err != nil && final(err):
			return fmt.Errorf("consume: %w", err)
		case err != nil:
			c.o.ErrorHook(fmt.Errorf("consume: %w", err))
		case len(ds) > 0:
			continue
		}
		// An empty answer without an error is not in the contract, but a wrapper
		// may give one; it must not make a hot loop.
		failures++
		if !sleep(c.ctx, c.o.Backoff.pause(failures, c.o.Rand), nil) {
			return nil
		}
	}
}

func final(err error) bool {
	for _, kind := range []error{ErrClosed, ErrNotFound, ErrUnauthorized, ErrInvalid, ErrConflict, ErrUnsupported} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// Poison is what a handler returns for a message that can never be handled: it
// is dead-lettered at once, with err as the reason.
func Poison(err error) error {
	if err == nil {
		err = errors.New("poison")
	}
	return &poisoned{err}
}

type poisoned struct{ error }

func (p *poisoned) Unwrap() error { return p.error }

// Postpone is what a handler returns to get the message again after delay,
// without an attempt being counted here: somebody else is at work on it, or its
// time has not come. A delay of zero or less is Backoff.Min.
//
// A message with a key, and any for no longer than 5 s, stays in hand for the delay
// where its lease can be extended. So it costs no delivery either, and a broker with a
// bound of those (Entity.MaxDeliveries) doesn't dead-letter it for a database that is
// away. Otherwise the broker gets it back and counts as it counts.
func Postpone(err error, delay time.Duration) error {
	if err == nil {
		err = errors.New("postponed")
	}
	return &postponed{err, delay}
}

type postponed struct {
	error
	delay time.Duration
}

func (p *postponed) Unwrap() error { return p.error }

// IsPoison reports whether [Poison] is in err's chain, for those who settle what a
// handler has returned without [Consume].
func IsPoison(err error) bool { return isA[*poisoned](err) }

// Postponed reports whether [Postpone] is in err's chain, and the delay that it asks
// for, which may be zero or less.
func Postponed(err error) (delay time.Duration, ok bool) {
	var p *postponed
	if errors.As(err, &p) {
		return p.delay, true
	}
	return 0, false
}

// isA reports whether a T is in err's chain.
func isA[T error](err error) bool {
	var target T
	return errors.As(err, &target)
}
