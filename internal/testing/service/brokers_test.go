package service

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"net"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onceline/onceline"
	_ "github.com/onceline/onceline/adapters/kafka"
	_ "github.com/onceline/onceline/adapters/nats"
	_ "github.com/onceline/onceline/adapters/pubsub"
	_ "github.com/onceline/onceline/adapters/rabbitmq"
	_ "github.com/onceline/onceline/adapters/servicebus"
	_ "github.com/onceline/onceline/adapters/sqs"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/testing/servertest"
	"github.com/onceline/onceline/internal/testing/testnet"
	"github.com/onceline/onceline/localstack"
)

var (
	sixBrokers = []string{"sqs", "pubsub", "servicebus", "rabbitmq", "nats", "kafka"}
	allModes   = append(slices.Clone(sixBrokers), "rabbitmq queue=classic", "rabbitmq queue=stream", "kafka mode=share", "pubsub exactly-once=true")
)

// runningModes limits the modes that run at once, in all tests together. Under the race detector,
// the polls of ten modes' replicas can use up a busy machine's cores.
var runningModes = make(chan struct{}, 4)

// onEachBroker runs a test on SQLite and each mode, which is an emulator and a URL parameter.
// Without ONCELINE_EMULATORS=all it runs only one mode: the first of NATS, or else the first.
func onEachBroker(t *testing.T, modes []string, test func(y *system, e localstack.Emulator)) {
	defaultMode := max(0, slices.IndexFunc(modes, func(mode string) bool { return strings.HasPrefix(mode, "nats") }))

	var all sync.WaitGroup
	for i, mode := range modes {
		all.Go(func() {
			runningModes <- struct{}{}
			defer func() { <-runningModes }()
			t.Run(mode, func(t *testing.T) {
				if i != defaultMode {
					servertest.SkipUnlessAllEmulators(t)
				}

				name, parameter, _ := strings.Cut(mode, " ")
				stack, err := localstack.Start(t.Context(), name)
				check(t, err)
				t.Cleanup(func() { stack.Close(context.Background()) })
				y, e := newSystem(t, "sqlite"), stack.Emulator(name)
				y.config.Store.LockTimeout = time.Minute
				if _, port, _ := net.SplitHostPort(e.Address()); parameter == "queue=stream" {
					parameter += "&stream-port=" + port
				}
				y.config.Broker = testnet.WithKey(e.URL())
				if strings.Contains(e.URL(), "?") {
					y.config.Broker += "&" + parameter
				} else {
					y.config.Broker += "?" + parameter
				}
				test(y, e)
			})
		})
	}
	all.Wait()
}

func TestReplicasStartTogetherAndHandleFailuresAlikeOnEachBroker(t *testing.T) {
	t.Parallel()
	onEachBroker(t, allModes, func(y *system, _ localstack.Emulator) { y.runReplicasWithFailures("shop") })
}

// runReplicasWithFailures starts three replicas at once, and checks their effects after retries, a
// dead letter and a duplicate. The topics' names begin with prefix.
func (y *system) runReplicasWithFailures(prefix string) {
	y.config.MaxAttempts, y.config.Backoff = 3, broker.FixedBackoff(10*time.Millisecond)
	var options []onceline.TopicOption
	if !strings.Contains(y.config.Broker, "share") {
		options = append(options, onceline.Ordered())
	}
	var replicas []replica
	for range 3 {
		s := y.open()
		orders, invoices := onceline.NewTopic[string](s, prefix+".orders", options...), onceline.NewTopic[string](s, prefix+".invoices")
		orders.Handle("billing", func(ctx context.Context, tx *sql.Tx, e event) error {
			if e.ID == "k-1" || e.ID == "k-2" && e.Attempt < 3 {
				return errRefused
			}
			return errors.Join(y.apply(ctx, tx, "billed "+e.ID), invoices.Publish(ctx, tx, e))
		})
		orders.Handle("shipping", func(ctx context.Context, tx *sql.Tx, e event) error { return y.apply(ctx, tx, "shipped "+e.ID) })
		invoices.Handle("billing", func(ctx context.Context, tx *sql.Tx, e event) error { return y.apply(ctx, tx, "invoiced "+e.ID) })
		replicas = append(replicas, replica{Service: s, orders: orders})
	}
	y.publish(replicas[0], "k-0", "k-1", "k-2", "k-3", "k-0", "keyless")
	var stops sync.WaitGroup
	defer stops.Wait()
	for _, r := range replicas {
		defer stops.Go(y.run(r.Service))
	}
	y.awaitRows(4+5+4, "effects")
	y.awaitRows(1, deadRows+" AND attempts = 3")
	if options != nil {
		equal(y.T, "effects", y.applied("billed k-"), "billed k-0", "billed k-2", "billed k-3")
	}
}

func TestOrderedTopicRunsKeysInParallel(t *testing.T) {
	t.Parallel()
	onEachBroker(t, sixBrokers, func(y *system, _ localstack.Emulator) {
		s := y.open()
		orders := onceline.NewTopic[string](s, "orders", onceline.Ordered())
		running, done := make(chan string, 100), make(chan struct{})
		defer close(done)
		orders.HandleExternal("billing", func(_ context.Context, _ string, e event) error { running <- e.ID; <-done; return nil }, onceline.Timeout(time.Hour))
		y.publish(replica{s, orders, y.run(s)}, "a-0", "b-0", "c-0", "d-0", "e-0", "f-0")
		y.await("four handlers at once", func() bool { return len(running) >= 4 })
	})
}

func TestServiceAcceptsEventsWhileTheBrokerIsDownAtStartUp(t *testing.T) {
	t.Parallel()
	onEachBroker(t, sixBrokers, func(y *system, e localstack.Emulator) {
		e.Freeze()
		r := y.start(succeed)
		y.publish(r, "k-0", "k-1")
		y.await("readiness", func() bool { return status(r.Service, "/readyz") == 200 })
		e.Thaw()
		y.awaitRows(2, "effects")
		y.await("health", func() bool { return status(r.Service, "/health") == 200 })
	})
}

// The limits of Pub/Sub and RabbitMQ queues are only compared, because their bodies are too large for a quick test.
func TestBrokerTakesTheLargestEventThatPublishAccepts(t *testing.T) {
	t.Parallel()
	onEachBroker(t, append(slices.Clone(sixBrokers), "rabbitmq queue=stream"), func(y *system, _ localstack.Emulator) {
		s := y.open()
		blobs := onceline.NewTopic[[]byte](s, "blobs")
		blobs.Handle("store", func(ctx context.Context, tx *sql.Tx, e onceline.Event[[]byte]) error { return y.apply(ctx, tx, "blob") })
		ended, err := s.DB().Begin() // Publish checks an event before it uses the transaction
		check(y.T, errors.Join(err, ended.Rollback()))
		filler := bytes.Repeat([]byte{0xff}, 17<<20)
		build := func(id string, body, header int) onceline.Event[[]byte] {
			return onceline.Event[[]byte]{ID: id + string(filler[:600]), Key: string(filler[:600]), Value: filler[:body], Headers: broker.Headers{{Key: "h", Value: string(filler[:header])}}}
		}
		largest := func() (body, header int) {
			refuses := func(e onceline.Event[[]byte]) bool {
				return errors.Is(blobs.Publish(y.Context(), ended, e), broker.ErrTooLarge)
			}
			return sort.Search(len(filler), func(n int) bool { return refuses(build("a", n+1, 100)) }),
				sort.Search(1<<20, func(n int) bool { return refuses(build("b", 1, n+1)) })
		}
		send := func(e onceline.Event[[]byte]) {
			n := y.count("effects")
			check(y.T, s.InTx(y.Context(), func(tx *sql.Tx) error { return blobs.Publish(y.Context(), tx, e) }))
			y.await("the event", func() bool {
				if y.count("onceline_outbox WHERE state = 2") > 0 {
					y.Fatal("the broker refused the event")
				}
				return y.count("effects") > n
			})
		}
		defaultBody, defaultHeader := largest()
		y.run(s)
		send(build("c", 1, 1))
		body, header := largest()
		if defaultBody > body || defaultHeader > header {
			y.Fatalf("the limits before Run are %d and %d, but the broker's are %d and %d", defaultBody, defaultHeader, body, header)
		}
		send(build("a", min(body, 1<<20), 100))
		send(build("b", 1, header))
	})
}
