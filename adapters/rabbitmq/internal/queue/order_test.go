package queue

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/rabbittest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// windowed runs a test with an ordered subscription and a window of 64.
func windowed(t *testing.T, test func(*testing.T, broker.Conn, broker.Entity, broker.Publisher)) {
	distant(t, func(t *testing.T, _ *host, c broker.Conn, _ broker.Publisher) {
		e := broker.Entity{Topic: "orders", Group: "billing", Ordered: true, Lease: time.Minute, DeadLetter: "dead"}
		at.Ensure(t, c, e)
		test(t, c, e, at.OpenPublisher(t, c, e.Topic))
	}, config.OrderedWindow(64))
}

func TestOrderedWindowRunsKeysInParallel(t *testing.T) {
	windowed(t, func(t *testing.T, c broker.Conn, e broker.Entity, p broker.Publisher) {
		const n = 1280
		at.Publish(t, p, at.Backlog(n, 200)...)
		if got := at.ConsumeBacklog(t, at.Subscribe(t, c, e), n, 64, at.RoundTrip/2); got > 40 {
			t.Errorf("%d messages took %d round trips", n, got)
		}
	})
}

func TestOrderedWindowPassesANack(t *testing.T) {
	windowed(t, func(t *testing.T, c broker.Conn, e broker.Entity, p broker.Publisher) {
		at.KeysPassANack(t, p, at.Subscribe(t, c, e), "a", "b")
	})
}

func TestOrderedWindowPassesADeadLetter(t *testing.T) {
	windowed(t, func(t *testing.T, c broker.Conn, e broker.Entity, p broker.Publisher) {
		at.Publish(t, p, at.Keyed("k", "bad", "good")...)
		r := at.Subscribe(t, c, e)
		for _, action := range []broker.Action{broker.Nack, broker.DeadLetter} {
			at.WantStates(t, at.Settle(t, r, action, *at.ReceiveOne(t, r)), broker.Sent)
		}
		if d := at.ReceiveOne(t, r); d.ID != "good" || d.Attempt.Number != 1 {
			t.Errorf("got %s at attempt %d", d.ID, d.Attempt.Number)
		}
		if d := at.ReceiveOne(t, at.Subscribe(t, c, e.DeadLetters())); d.ID != "bad" || d.Headers.Get(driver.HeaderAttempts) != "2" {
			t.Errorf("the dead letter is %+v", d.Message)
		}
	})
}

func TestOrderedWindowRefusesADeliveryLimit(t *testing.T) {
	t.Parallel()
	h := emulate(t)
	e := broker.Entity{Topic: "orders", Group: "billing", Ordered: true, MaxDeliveries: 3, DeadLetter: "dead"}
	at.Ensure(t, h.dial(t), e)
	for _, stated := range []int{3, 0} {
		e.MaxDeliveries = stated
		_, err := broker.Subscribe(t.Context(), h.dial(t, config.OrderedWindow(2)), e)
		at.WantErr(t, err, broker.ErrUnsupported)
	}
}

// The node's own timeout would return only the first message, and give the next receiver
// the third while this one still holds the second.
func TestOrderedWindowAfterALease(t *testing.T) {
	windowed(t, func(t *testing.T, c broker.Conn, e broker.Entity, p broker.Publisher) {
		r, ms := at.Subscribe(t, c, e), at.Keyed("k", "first", "second", "third")
		var reported atomic.Bool
		defer broker.WatchErrors(r, func(err error) { reported.Store(reported.Load() || errors.Is(err, broker.ErrLeaseLost)) })()
		at.Publish(t, p, ms[0])
		lease := at.ReceiveOne(t, r).Lease
		next := at.Subscribe(t, c, e)
		at.TryReceive(t, next, 1, e.Lease/2) // it waits for its turn
		at.Publish(t, p, ms[1])
		time.Sleep(time.Until(lease) - at.RoundTrip/2) // the third arrives before the channel's close
		at.Publish(t, p, ms[2])
		for _, m := range ms {
			d := at.ReceiveOne(t, next)
			if d.ID != m.ID {
				t.Fatalf("got %s, want %s", d.ID, m.ID)
			}
			at.WantStates(t, at.Settle(t, next, broker.Ack, *d), broker.Sent)
		}
		if !reported.Load() {
			t.Error("the end of the lease wasn't reported")
		}
	})
}

func TestOrderedWindowOverTakeovers(t *testing.T) {
	t.Parallel()
	orderOverTakeovers(t, emulate(t))
}

func TestRealOrderedWindow(t *testing.T) { orderOverTakeovers(t, realHost(t)) }

// Each receiver acks one message, nacks the next and leaves with a full window. With a
// requeue for the nack, the next receiver would get that message last (RMQ-F-451).
func orderOverTakeovers(t *testing.T, h *host) {
	for _, kind := range []config.Kind{config.Quorum, config.Classic} {
		c := h.dial(t, config.Queues(kind), config.OrderedWindow(4))
		e := rabbittest.Entity(t, c, func(e *broker.Entity) { e.Ordered = true })
		const n = 10
		at.Publish(t, at.OpenPublisher(t, c, e.Topic), at.Backlog(n+1, 1)...)
		for i := range n {
			r := at.Subscribe(t, c, e)
			for step, action := range []broker.Action{broker.Ack, broker.Nack, broker.Nack} {
				d := at.ReceiveOne(t, r)
				if want := strconv.Itoa(i + min(step, 1)); d.ID != want {
					t.Fatalf("%s: receiver %d got %s, want %s", kind, i, d.ID, want)
				}
				at.WantStates(t, at.Settle(t, r, action, *d), broker.Sent)
			}
			at.Close(t, r)
		}
	}
}
