package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/deadletter"
)

type connector func(*testing.T, ...func(*Options)) broker.Conn

func emulatedConnector(t *testing.T) connector {
	k, _ := cluster(t, 0, kfake.DefaultNumPartitions(1))
	return func(t *testing.T, change ...func(*Options)) broker.Conn { return dial(t, k, change...) }
}

// silentGroup returns an entity with new names and no settings.
func silentGroup() broker.Entity {
	name := fmt.Sprintf("silent-%d-%d", time.Now().Unix(), topicCount.Add(1))
	return broker.Entity{Topic: name, Group: name}
}

func topicConfig(t *testing.T, conn broker.Conn, topic, key string) string {
	t.Helper()
	configs, err := at.Unwrap[*kafkaConn](t, conn).TopicConfigs(at.Context(t, at.Timeout), topic)
	if err != nil {
		t.Fatal(err)
	}
	value, _ := client.ConfigValue(configs, key)
	return value
}

func wantTopic(t *testing.T, conn broker.Conn, topic string, want bool) {
	t.Helper()
	_, err := TopicID(at.Context(t, at.Timeout), conn, topic)
	if want && err != nil || !want && !errors.Is(err, broker.ErrNotFound) {
		t.Errorf("the lookup of %s returned %v; want it to exist: %t", topic, err, want)
	}
}

func limitsOf(r broker.Receiver) (l broker.ReceiverLimits) {
	r.As(&l)
	return l
}

func TestRealSilentGroupKeepsItsDeadLetters(t *testing.T) { testSilentGroup(t, realConn) }

func testSilentGroup(t *testing.T, connect connector) {
	for name, mode := range modes {
		t.Run(name, func(t *testing.T) {
			admin, e := connect(t, mode, func(o *Options) { o.Partitions = 3 }), silentGroup()
			at.WantEnsureWarnings(t, admin, e)
			letters := e.DeadLetters()
			wantPartitions(t, admin, letters.Topic, 1)
			if got := topicConfig(t, admin, letters.Topic, "retention.ms"); got != "-1" {
				t.Errorf("the dead-letter topic has retention.ms=%s", got)
			}

			conn := connect(t, mode) // knows nothing of the Ensure
			at.Publish(t, at.OpenPublisher(t, conn, e.Topic), messages(1, 0)...)
			r := at.Subscribe(t, conn, e)
			if l := limitsOf(r); l.NoDeadLetter || l.Retention != 7*day || l.MaxDeliveries != 0 {
				t.Errorf("the receiver's limits are %+v", l)
			}
			at.WantStates(t, at.Settle(t, r, broker.DeadLetter, wantIDs(t, r, "m-0")...), broker.Confirmed)
			at.WantScan(t, conn, letters, nil, 1)

			if _, err := deadletter.Redrive(at.Context(t, at.Timeout), conn, letters, e.Topic, deadletter.Options{}); err != nil {
				t.Fatal(err)
			}
			at.Ack(t, wantIDs(t, r, "m-0")...)
			at.WantScan(t, conn, letters, nil, 0)
			if l := limitsOf(at.Subscribe(t, conn, letters)); !l.NoDeadLetter || l.Retention != 0 {
				t.Errorf("the limits of the dead letters' receiver are %+v", l)
			}
		})
	}
}

func TestProcessUsesTheDefaultDeadLetterTopic(t *testing.T) {
	t.Parallel()
	connect, e := emulatedConnector(t), silentGroup()
	at.Ensure(t, connect(t), e)
	conn := connect(t)
	at.Publish(t, at.OpenPublisher(t, conn, e.Topic), messages(1, 0)...)
	x, err := broker.OpenTransactor(at.Context(t, at.Timeout), conn, "x")
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	r, done := at.Subscribe(t, conn, e), make(chan error)
	go func() {
		done <- broker.Process(ctx, r, x, func(context.Context, []broker.Delivery) ([]broker.Output, error) {
			return nil, broker.Poison(errors.New("bad"))
		}, broker.ProcessOptions{})
	}()
	wantIDs(t, at.Subscribe(t, conn, e.DeadLetters()), "m-0")
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestRealGroupWithOffsetsGetsADefaultOnlyIfItCouldDrop(t *testing.T) {
	testGroupWithOffsets(t, realConn)
}

func testGroupWithOffsets(t *testing.T, connect connector) {
	for name, mode := range modes {
		t.Run(name, func(t *testing.T) {
			conn, e := connect(t, mode), silentGroup()
			old := e
			old.DeadLetter = broker.NoDeadLetter
			old.Partitions = 1
			at.Ensure(t, conn, old)
			at.Publish(t, at.OpenPublisher(t, conn, e.Topic), messages(1, 0)...)
			r := at.Subscribe(t, conn, old)
			at.Ack(t, wantIDs(t, r, "m-0")...)
			closeNow(t, r)

			conn = connect(t, mode)
			at.Ensure(t, conn, old)
			wantTopic(t, conn, e.DeadLetters().Topic, false)

			couldDrop := name == "share"
			at.WantEnsureWarnings(t, conn, e)
			wantTopic(t, conn, e.DeadLetters().Topic, couldDrop)
			if l := limitsOf(at.Subscribe(t, conn, e)); l.NoDeadLetter == couldDrop {
				t.Errorf("the receiver's limits are %+v", l)
			}

			// The same group is new to another topic.
			e.Topic += "-other"
			at.Ensure(t, conn, e)
			wantTopic(t, conn, e.DeadLetters().Topic, true)
		})
	}
}

func TestDeadLetterTopicOfTheURLCountsAsStated(t *testing.T) {
	t.Parallel()
	connect := emulatedConnector(t)
	for _, mode := range modes {
		e := silentGroup()
		stated := e.Topic + "-dead"
		conn := connect(t, mode, func(o *Options) { o.DeadLetter, o.MaxDeliveries = stated, 3 })
		at.Ensure(t, conn, e)
		wantTopic(t, conn, stated, true)
		wantTopic(t, conn, e.DeadLetters().Topic, false)

		can, err := broker.CapabilitiesOf(t.Context(), conn, e)
		if err != nil || can.Entity.DeadLetter != stated || can.Entity.MaxDeliveries != 3 {
			t.Errorf("the capabilities are those of %+v; error: %v", can.Entity, err)
		}
	}
}

func TestNewShareGroupWithoutADestinationIsRefused(t *testing.T) {
	t.Parallel()
	k, _ := cluster(t, 1)
	at.WantErr(t, dial(t, k, shares).Ensure(t.Context(), broker.Entity{Topic: "t", Subscription: "t/g"}), broker.ErrUnsupported)
}

func TestDeadLetterTopicIsCreatedUnderARetentionPolicy(t *testing.T) {
	t.Parallel()
	k, _ := cluster(t, 0, kfake.NumBrokers(3))
	setTopicPolicy(k, func(r *topicRequest) bool {
		return slices.ContainsFunc(r.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool { return c.Name == "retention.ms" })
	})
	conn, e := dial(t, k), silentGroup()

	at.WantEnsureWarnings(t, conn, e, "refused retention.ms=-1")
	wantReplication(t, conn, e.DeadLetters().Topic, 3, "2")
}

func TestEnsureKeepsTheRetentionOfOtherTopics(t *testing.T) {
	t.Parallel()
	conn, e := emulatedConnector(t)(t), silentGroup()
	e.DeadLetter = newTopic(t, conn, nil)
	at.Ensure(t, conn, e)
	for _, topic := range []string{e.Topic, e.DeadLetter} {
		if got := topicConfig(t, conn, topic, "retention.ms"); got != "604800000" {
			t.Errorf("%s has retention.ms=%s", topic, got)
		}
	}
}

func TestRetentionIsUnknownWithoutAPermissionOrDeletion(t *testing.T) {
	t.Parallel()
	k, _ := cluster(t, 1)
	conn := dial(t, k)
	compacted := newTopic(t, conn, map[string]string{"cleanup.policy": "compact"})
	k.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Resource: "t", Err: kerr.TopicAuthorizationFailed, Count: -1})
	for _, topic := range []string{"t", compacted} {
		if got := limitsOf(at.OpenReceiver(t, conn, topic+"/g")).Retention; got != 0 {
			t.Errorf("%s has a retention of %v", topic, got)
		}
	}
}

func TestShareGroupRefusesOrderWithoutBlamingItsDeadLetterTopic(t *testing.T) {
	t.Parallel()
	k, _ := cluster(t, 1)
	err := dial(t, k, shares).Ensure(t.Context(), broker.Entity{Topic: "t", Group: "g", Ordered: true})
	at.WantErr(t, err, broker.ErrUnsupported)
	if text := err.Error(); !strings.Contains(text, "keeps no order") || strings.Contains(text, "dead-letter") {
		t.Errorf("got %q, want order as the only cause", text)
	}
}
