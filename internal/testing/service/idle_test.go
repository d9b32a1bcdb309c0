package service

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/localstack"
)

func TestWaitIdleFollowsAChainOfServicesOnEachBroker(t *testing.T) {
	t.Parallel()
	onEachBroker(t, allModes, func(y *system, _ localstack.Emulator) {
		z := newSystem(y.T, "sqlite")
		z.config.Broker = y.config.Broker
		z.config.MaxAttempts = 2
		z.config.Backoff = broker.FixedBackoff(50 * time.Millisecond)

		shop, billing := y.open(), z.open()
		orders := onceline.NewTopic[string](shop, "shop.orders")
		onceline.NewTopic[string](shop, "billing.invoices").Handle("shop", func(ctx context.Context, tx *sql.Tx, e event) error { return y.apply(ctx, tx, e.ID) })
		invoices := onceline.NewTopic[string](billing, "billing.invoices")
		onceline.NewTopic[string](billing, "shop.orders").Handle("billing", func(ctx context.Context, tx *sql.Tx, e event) error {
			if e.ID == "hopeless" || e.ID == "flaky" && e.Attempt == 1 {
				return errRefused
			}
			return invoices.Publish(ctx, tx, e)
		})
		r := replica{shop, orders, y.run(shop)}
		z.run(billing)

		ctx, cancel := context.WithTimeout(y.Context(), 2*time.Minute)
		defer cancel()
		check(y.T, onceline.WaitIdle(ctx, shop, billing))
		for i, id := range []string{"first", "flaky", "third"} {
			y.publish(r, id, "hopeless")
			check(y.T, onceline.WaitIdle(ctx, shop, billing))
			equal(y.T, "effects and dead letters", []int{y.count("effects"), z.count(deadRows)}, i+1, 1)
		}
	})
}

// slowTransit is a connection whose messages reach a receiver late.
type slowTransit struct {
	broker.Conn
	hidesBacklog bool
}

func (c slowTransit) As(target any) bool { return !c.hidesBacklog && c.Conn.As(target) }

func (c slowTransit) OpenReceiver(ctx context.Context, name string, options ...broker.ReceiverOption) (broker.Receiver, error) {
	r, err := c.Conn.OpenReceiver(ctx, name, options...)
	return slowReceiver{r}, err
}

type slowReceiver struct{ broker.Receiver }

func (r slowReceiver) Receive(ctx context.Context, limit int) ([]broker.Delivery, error) {
	deliveries, err := r.Receiver.Receive(ctx, limit)
	time.Sleep(3 * time.Second)
	return deliveries, err
}

func TestWaitIdleWaitsForEventsInTransit(t *testing.T) {
	for name, hidesBacklog := range map[string]bool{"with a backlog": false, "without one": true} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(y *system) {
				y.config.Dial = func(ctx context.Context, url string) (broker.Conn, error) {
					conn, err := broker.Open(ctx, url)
					return slowTransit{conn, hidesBacklog}, err
				}
				r := y.start(succeed)
				check(y.T, onceline.WaitIdle(y.Context(), r.Service))
				y.publish(r, "a")
				check(y.T, onceline.WaitIdle(y.Context(), r.Service))
				equal(y.T, "effects", y.applied(""), "a")
			})
		})
	}
}

func TestWaitIdleNamesTheWorkThatIsLeft(t *testing.T) {
	inVirtualTime(t, func(y *system) {
		expect := func(kind error, text string, services ...*onceline.Service) {
			y.Helper()
			ctx, cancel := context.WithTimeout(y.Context(), 2*time.Second)
			defer cancel()
			if err := onceline.WaitIdle(ctx, services...); !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
				y.Errorf("got %v, want %v and %q", err, kind, text)
			}
		}
		expect(broker.ErrInvalid, "at least one service")
		expect(context.DeadlineExceeded, "Run has not been called", y.open())

		r := y.start(func(context.Context, *sql.Tx, event) error { return broker.Postpone(nil, time.Hour) })
		y.publish(r, "a-0", "a-1")
		expect(context.DeadlineExceeded, "orders/billing has 1 retrying and 1 blocked events", r.Service)

		check(y.T, r.InTx(y.Context(), func(tx *sql.Tx) error {
			return r.orders.Publish(y.Context(), tx, event{ID: "later", NotBefore: time.Now().Add(time.Hour)})
		}))
		expect(context.DeadlineExceeded, "1 delayed", r.Service)

		r.stop()
		expect(broker.ErrClosed, "has stopped", r.Service)
	})
}
