package deliver

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/conformance/internal/bench"
)

var deadLetterProbe = bench.Probe{
	Name: "dead-letter", Run: probeDeadLetter,
	Claims: []bench.Claim{{
		ID: boundary.DeliverDeadLetter, Hop: 2,
		Question: "Where does a message go after the maximum number of nacks?",
		Answers:  bench.Answers(boundary.Dropped, boundary.KeptApart, boundary.Moved),
		Meaning:  "A dropped message is lost. A message that the broker keeps but no longer delivers is easy to overlook.",
	}},
}

// probeDeadLetter looks for a poison message that is dropped, or kept where no consumer
// sees it.
//
// It creates a subscription with a limit of two deliveries and a dead-letter topic, nacks
// a message twice, and dead-letters a second message explicitly. Both must reach that topic.
func probeDeadLetter(ctx context.Context, b *bench.Bench) error {
	dead := bench.EntityOf(b.Instance, b.Name+"dlq")
	configure := func(w *broker.Entity) { w.MaxDeliveries, w.DeadLetter = 2, dead.Topic }
	e, err := b.Setup(ctx, configure)
	if errors.Is(err, broker.ErrUnsupported) {
		b.NotApplicable(boundary.DeliverDeadLetter, "a dead-letter topic is not supported: %v", err)
		return nil
	}
	if err != nil {
		return err
	}
	if err := bench.Create(ctx, b, e.Conn, dead); err != nil {
		return fmt.Errorf("ensure %s: %w", dead.Topic, err)
	}
	deadLetters, err := e.Conn.OpenReceiver(ctx, dead.Subscription)
	if err != nil {
		return err
	}
	poison := b.Message()
	poison.Key, poison.Headers = "k", broker.Headers{{Key: "kept", Value: "header"}}
	if _, err := b.MustPublish(ctx, e.Pub, poison); err != nil {
		return err
	}
	for range 2 {
		d, err := b.MustReceive(ctx, e.Rcv)
		if err != nil {
			return err
		}
		if d.ID != poison.ID {
			return fmt.Errorf("%q arrived instead of %q", d.ID, poison.ID)
		}
		if err := b.MustNack(ctx, e.Rcv, &d); err != nil {
			return err
		}
	}

	// The poison message must neither block the next message nor be delivered a third time. The
	// probe then dead-letters that next message explicitly.
	second, err := b.PublishAndReceive(ctx, e)
	if err != nil {
		return fmt.Errorf("after the poison message: %w", err)
	}
	if second.ID == poison.ID {
		return fmt.Errorf("%q was delivered a third time", poison.ID)
	}
	if o := b.Settle(ctx, e.Rcv, &second, broker.DeadLetter, 0); !o.State.OK() {
		return fmt.Errorf("dead-letter %q: %s: %w", second.ID, o.State, o.Err)
	}

	found, err := collectDeadLetters(ctx, b, e.Rcv, deadLetters, poison.ID, second.ID)
	switch moved := found[poison.ID]; {
	case err != nil:
		return err
	case moved == nil:
		b.Answer(boundary.DeliverDeadLetter, boundary.Dropped, "the message was not redelivered and is not in %s; whether the broker keeps it elsewhere can't be seen from outside", dead.Topic)
	case found[second.ID] == nil:
		b.Answer(boundary.DeliverDeadLetter, boundary.Dropped, "dead-lettering was confirmed, but %q is not in %s", second.ID, dead.Topic)
	case moved.Headers.Get("kept") != "header" || string(moved.Body) != string(poison.Body):
		return fmt.Errorf("%s has a different message: %q %v", dead.Topic, moved.ID, moved.Headers)
	default:
		b.Answer(boundary.DeliverDeadLetter, boundary.Moved, "the message arrived in %s after 2 deliveries, with its ID, headers and body; reason: %q",
			dead.Topic, moved.Headers.Get(driver.HeaderReason))
	}
	return nil
}

// collectDeadLetters acks dead letters until both IDs have arrived, in any order, or no more follow.
// It returns them by ID. While one is overdue it also polls source, because a broker without
// timers applies its delivery limit only during a receive.
func collectDeadLetters(ctx context.Context, b *bench.Bench, source, deadLetters broker.Receiver, poison, second string) (map[string]*broker.Delivery, error) {
	found := map[string]*broker.Delivery{}
	for len(found) < 2 {
		var again, moved *broker.Delivery
		ds, err := b.Receive(ctx, deadLetters, 1, b.Patience())
		if len(ds) > 0 {
			moved = &ds[0]
		} else if err == nil {
			again, moved, err = receiveFromEither(ctx, b, source, deadLetters, bench.FirstWait(b))
		}

		switch {
		case again != nil && again.ID == poison:
			return nil, fmt.Errorf("%q was delivered a third time", poison)
		case moved == nil:
			return found, err
		case moved.ID != poison && moved.ID != second:
			return nil, fmt.Errorf("the dead-letter topic has a different message: %q %v", moved.ID, moved.Headers)
		}
		found[moved.ID] = moved
		if err := b.MustAck(ctx, deadLetters, moved); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// setupWithDeadLetters is like Bench.Setup, but also creates a dead-letter topic and opens a
// receiver for it. It tries each of limits as Entity.MaxDeliveries, until the broker supports
// one.
func setupWithDeadLetters(ctx context.Context, b *bench.Bench, limits ...int) (e bench.Endpoints, deadLetters broker.Receiver, err error) {
	e, err = setupDeadLetterSource(ctx, b, 0, limits...)
	if err != nil {
		return e, nil, err
	}
	deadLetters, err = openDeadLetters(ctx, b, e.Conn, deadLetterEntity(b))
	return e, deadLetters, err
}

func deadLetterEntity(b *bench.Bench) broker.Entity { return bench.EntityOf(b.Instance, b.Name+"dlq") }

// setupDeadLetterSource is the first half of setupWithDeadLetters. It also sets Entity.MaxBody,
// unless maxBody is 0.
func setupDeadLetterSource(ctx context.Context, b *bench.Bench, maxBody int, limits ...int) (e bench.Endpoints, err error) {
	for _, limit := range limits {
		e, err = b.Setup(ctx, func(w *broker.Entity) {
			w.MaxDeliveries, w.DeadLetter, w.MaxBody = limit, deadLetterEntity(b).Topic, cmp.Or(maxBody, w.MaxBody)
		})
		if !errors.Is(err, broker.ErrUnsupported) {
			break
		}
		b.Note("the source with a dead-letter topic and a limit of %d deliveries is refused: %v", limit, err)
	}
	return e, err
}

// openDeadLetters creates the entity dead, and opens a receiver for it.
func openDeadLetters(ctx context.Context, b *bench.Bench, c broker.Conn, dead broker.Entity) (broker.Receiver, error) {
	if err := bench.Create(ctx, b, c, dead); err != nil {
		return nil, fmt.Errorf("ensure %s: %w", dead.Topic, err)
	}
	return c.OpenReceiver(ctx, dead.Subscription)
}
