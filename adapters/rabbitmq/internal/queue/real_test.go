package queue

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/rabbittest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/localstack/servers"
)

// realHost is a server of the vendor's: one that the tests share, or
//
//	ONCELINE_RABBITMQ=127.0.0.1:5672 go test -run TestReal ./adapters/rabbitmq/...
//
// The account guest with its default password must be let in.
func realHost(t testing.TB) *host {
	t.Helper()
	if addr := os.Getenv("ONCELINE_RABBITMQ"); addr != "" {
		return &host{addr: addr}
	}
	_, addr, _ := strings.Cut(rabbittest.Shared(t).DirectURL(), "://") // without the fault proxy
	return &host{addr: addr}
}

// onEachRelease runs a test on a new node of the installed release, and on one of 4.2.
func onEachRelease(t *testing.T, test func(*testing.T, *host), options ...servers.RabbitMQServerOption) {
	for name, release := range map[string][]servers.RabbitMQServerOption{"installed": nil, "4.2.5": {servers.RabbitMQRelease("4.2.5")}} {
		t.Run(name, func(t *testing.T) {
			_, addr, _ := strings.Cut(rabbittest.Start(t, append(release, options...)...).DirectURL(), "://")
			test(t, &host{addr: addr})
		})
	}
}

func TestReal(t *testing.T) {
	h := realHost(t)
	for _, kind := range []config.Kind{config.Quorum, config.Classic} {
		t.Run(kind.String(), func(t *testing.T) {
			contract(t, kind, func(t *testing.T, test func(*testing.T, dialer)) {
				test(t, func(t *testing.T, opts ...config.Option) broker.Conn {
					return h.dial(t, append(opts, config.Queues(kind))...)
				})
			})
		})
	}
}

// TestRealAcksBeforeClose: acks that are written just before a channel closes can
// get lost on quorum queues; Close asks the queue first.
func TestRealAcksBeforeClose(t *testing.T) {
	h := realHost(t)
	c := h.dial(t)
	e := rabbittest.Entity(t, c)
	p := at.OpenPublisher(t, c, e.Topic)
	const n, rounds = 20000, 2
	for round := range rounds {
		for from := 0; from < n; from += 1000 {
			at.Publish(t, p, rabbittest.Messages(1000, from)...)
		}
		r := at.OpenReceiver(t, c, e.Subscription)
		ds := at.Receive(t, r, n)
		slices.Reverse(ds) // so that each needs a frame of its own
		at.WantStates(t, at.Settle(t, r, broker.Ack, ds...), broker.Sent)
		at.Close(t, r)
		if left := ready(t, h.raw(t), e.Subscription); left > 0 {
			t.Fatalf("round %d: %d of %d acked messages are there again", round, left, n)
		}
	}
}

// A short burst of acks ends before the queue has committed the first, so a passive declare
// doesn't flush it (RMQ-F-41).
func TestRealCloseKeepsBurstOfAcks(t *testing.T) {
	h := realHost(t)
	c, raw := h.dial(t), h.raw(t)
	e := rabbittest.Entity(t, c)
	p := at.OpenPublisher(t, c, e.Topic)
	for range 10 {
		at.Publish(t, p, rabbittest.Messages(100, 0)...)
		r := at.OpenReceiver(t, c, e.Subscription)
		ds := at.Receive(t, r, 100)
		for _, d := range slices.Backward(ds) {
			at.WantStates(t, at.Settle(t, r, broker.Ack, d), broker.Sent)
		}
		at.Close(t, r)
		at.Eventually(t, "the queue has forgotten the consumer", func() bool {
			q, err := raw.QueueDeclarePassive(e.Subscription, true, false, false, false, nil)
			if err != nil || q.Messages > 0 {
				t.Fatalf("%d acked messages are ready again: %v", q.Messages, err)
			}
			return q.Consumers == 0
		})
	}
}

// TestRealWrongPassword: a node answers at once where the client announces that it
// understands the answer (RMQ-F-120), and the second one isn't asked.
func TestRealWrongPassword(t *testing.T) {
	h := realHost(t)
	start := time.Now()
	_, err := dialErr(t.Context(), "rabbitmq://guest:wrong@"+h.addr+","+h.addr+"/")
	took := time.Since(start)
	var reply *amqp.Error
	if !errors.Is(err, broker.ErrUnauthorized) || !errors.As(err, &reply) || !reply.Server {
		t.Errorf("got %v", err)
	}
	// Without the announcement it takes 3 s, and as many for each further node.
	if took >= 3*time.Second {
		t.Errorf("took %s", took)
	}
	t.Logf("%s: %v", took, err)
}

// TestRealStreamKeepsOrder: the window grows through a backlog, which adds several
// consumers (RMQ-F-450).
func TestRealStreamKeepsOrder(t *testing.T) {
	c := realHost(t).dial(t)
	for range 5 {
		const n = 3000
		e := rabbittest.Entity(t, c)
		at.Publish(t, at.OpenPublisher(t, c, e.Topic), at.Backlog(n, 3)...)
		at.ConsumeBacklog(t, at.Subscribe(t, c, e), n, 8, 0)
	}
}

// A quorum queue requeues the deliveries that a cancel overtakes (RMQ-F-450). With a limit of one
// delivery, that would dead-letter them.
func TestRealReceiveGetsEachMessageThatHasOneDelivery(t *testing.T) {
	const n = 1000
	h := realHost(t)
	c := h.dial(t)
	e := rabbittest.Entity(t, c, func(e *broker.Entity) {
		e.DeadLetter = e.Topic + "-dead"
		e.MaxDeliveries = 1
	})
	r, p := at.Subscribe(t, c, e), at.OpenPublisher(t, h.dial(t), e.Topic)

	var publishers sync.WaitGroup
	defer publishers.Wait()
	for part := range slices.Chunk(rabbittest.Messages(n, 0), n/4) {
		publishers.Go(func() {
			for _, m := range part {
				if _, err := p.Publish(t.Context(), m); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	for received := 0; received < n; {
		ds := at.TryReceive(t, r, n, at.Timeout)
		if len(ds) == 0 {
			t.Fatalf("received %d of %d messages", received, n)
		}
		received += len(ds)
		at.Settle(t, r, broker.Ack, ds...)
	}
}
