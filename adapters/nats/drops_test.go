package nats

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// limitedTopic is a topic whose stream keeps its last ten messages.
type limitedTopic struct {
	t *testing.T
	c broker.Conn
	e broker.Entity
	p broker.Publisher

	nodes []*server.Server // the cluster, if there is one
}

func newLimitedTopic(t *testing.T, c broker.Conn, partitions int) limitedTopic {
	t.Helper()
	e := broker.Entity{Topic: fmt.Sprintf("t%d.orders", names.Add(1)), FanOut: true, Partitions: partitions, Ordered: partitions > 0}
	untilAvailable(t, func(ctx context.Context) error { return c.Ensure(ctx, e) })
	cfg, err := connOf(t, c).streamConfigOf(guard(t), e.Topic)
	if err == nil {
		cfg.MaxMsgs = 10
		_, err = connOf(t, c).js.UpdateStream(guard(t), cfg)
	}
	if err != nil {
		t.Fatal(err)
	}
	e.Group, e.Lease = "billing", longLease
	// A node of a cluster may learn of a new stream only after Ensure returns.
	return limitedTopic{t: t, c: c, e: e, p: broker.Retry(at.OpenPublisher(t, c, e.Topic), broker.RetryPolicy{})}
}

func (l limitedTopic) publish(n int, key string) {
	l.t.Helper()
	msgs := at.Messages(n, fmt.Sprintf("m%d-", names.Add(1)))
	for i := range msgs {
		msgs[i].Key = key
	}
	at.Publish(l.t, l.p, msgs...)
	// A consumer reads its own node's copy of the stream, which may lag (NATS-F-706).
	at.Eventually(l.t, "every node to store the messages", l.isReplicated)
}

// isReplicated reports whether each node's streams end at the same sequences.
func (l limitedTopic) isReplicated() bool {
	totals := map[uint64]bool{}
	for _, node := range l.nodes {
		info, err := node.Jsz(&server.JSzOptions{Accounts: true, Streams: true})
		if err != nil {
			l.t.Fatal(err)
		}
		var total uint64
		for _, account := range info.AccountDetails {
			for _, s := range account.Streams {
				total += s.State.LastSeq
			}
		}
		totals[total] = true
	}
	return len(totals) <= 1
}

func (l limitedTopic) consume(r broker.Receiver, n int) {
	l.t.Helper()
	for range n {
		at.Ack(l.t, *at.ReceiveOne(l.t, r))
	}
}

// drain opens a receiver, and acks n messages. The receiver is closed
// afterwards, because an open pull could get a later message before the stream removes it.
func (l limitedTopic) drain(n int) {
	l.t.Helper()
	r := at.Subscribe(l.t, l.c, l.e)
	l.consume(r, n)
	at.Close(l.t, r)
	at.Eventually(l.t, "the acks to be applied", func() bool {
		b, err := broker.BacklogOf(guard(l.t), l.c, l.e)
		return err == nil && b.InFlight.Value == 0
	})
}

// watch opens a watch that runs only when the returned function is called.
func (l limitedTopic) watch() (atOpen int64, check func() int64) {
	l.t.Helper()
	c := connOf(l.t, l.c)
	stream, consumer, err := c.locateGroup(guard(l.t), l.e)
	if err != nil {
		l.t.Fatal(err)
	}
	r := c.newReceiver(new(driver.Monitor), stream, consumer, l.e)
	l.t.Cleanup(r.cancelTasks)
	if err := r.loadSettings(guard(l.t)); err != nil {
		l.t.Fatal(err)
	}
	r.drops.open(guard(l.t))
	return r.drops.atOpen, func() int64 { return r.drops.check(guard(l.t)) }
}

func wantLost(t *testing.T, when string, got, want int64) {
	t.Helper()
	if max(got, 0) != want {
		t.Errorf("%s: %d messages count as lost, want %d", when, got, want)
	}
}

func TestReceiverReportsMessagesThatWereRemovedWhileItWasStopped(t *testing.T) {
	t.Parallel()
	for _, partitions := range []int{0, 4} {
		l := newLimitedTopic(t, dialShared(t), partitions)
		at.Ensure(t, l.c, l.e)
		l.publish(25, "")

		r := at.Subscribe(t, l.c, l.e)
		warnings := at.WatchErrors(t, r)
		l.consume(r, 1)
		if err := warnings.Wait(t, broker.ErrDropped); !strings.Contains(err.Error(), "15 messages") {
			t.Errorf("%d partitions: %v; want 15 messages", partitions, err)
		}
	}
}

func TestRunningReceiverReportsRemovedMessages(t *testing.T) {
	t.Parallel()
	l := newLimitedTopic(t, dialShared(t), 0)
	at.Ensure(t, l.c, l.e)
	r := at.Subscribe(t, l.c, l.e)
	warnings := at.WatchErrors(t, r)
	l.publish(1, "")
	l.consume(r, 1)

	l.publish(25, "")
	l.consume(r, 10)
	warnings.Wait(t, broker.ErrDropped)
}

func TestLostMessagesAreCountedOnce(t *testing.T) {
	t.Parallel()
	conns := map[string]func(*testing.T) (broker.Conn, []*server.Server){
		"server": func(t *testing.T) (broker.Conn, []*server.Server) { return dialShared(t), nil },
		"cluster": func(t *testing.T) (broker.Conn, []*server.Server) {
			nodes := cluster(t)
			return dialTo(t, nodes[0].ClientURL(), Replicas(3)), nodes
		},
	}
	for name, dial := range conns {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, nodes := dial(t)
			for _, partitions := range []int{0, 4} {
				l := newLimitedTopic(t, c, partitions)
				l.nodes = nodes
				l.publish(25, "")
				at.Ensure(t, c, l.e)
				atOpen, check := l.watch()
				wantLost(t, "a new group", atOpen, 0)

				l.drain(10)
				for range 3 { // the other partitions stay behind the stream's first message
					l.publish(8, "busy")
					l.drain(8)
					wantLost(t, "a group that keeps up", check(), 0)
				}
				atOpen, _ = l.watch()
				wantLost(t, "a restart", atOpen, 0)

				l.publish(25, "busy")
				l.drain(10)
				wantLost(t, "a burst that the group has since passed", check(), 15)

				l.publish(13, "busy")
				wantLost(t, "a group that makes no progress", check(), 3)
				l.publish(1, "busy")
				wantLost(t, "one more message", check(), 1)
				l.drain(10)
				wantLost(t, "no further loss", check(), 0)
			}
		})
	}
}

func TestOtherTopicsOfAStreamDoNotCountAsLost(t *testing.T) {
	t.Parallel()
	c := dialShared(t)
	s := newSharedStream(t, c, jetstream.StreamConfig{MaxMsgs: 10})
	at.Ensure(t, c, s.orders)
	l := limitedTopic{t: t, c: c, e: s.orders, p: at.OpenPublisher(t, c, s.invoices.Topic)}

	l.publish(25, "")
	atOpen, check := l.watch()
	wantLost(t, "at the start", atOpen, 0)
	l.publish(25, "")
	wantLost(t, "later", check(), 0)
}
