package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/internal/bubbletest"
	"github.com/onceline/onceline/localstack/kafka"
	"github.com/onceline/onceline/localstack/memnet"
)

func TestKillKeepsMembersOfClassicGroup(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		network := new(memnet.Network)
		e := start(t, kafka.Network(network))
		newMember := func() *member { return &member{t: t, client: connect(t, e, kgo.Dialer(network.DialContext))} }
		owner := newMember()
		owner.join()()
		must(t, kerr.ErrorForCode(owner.sync()().ErrorCode))

		must(t, e.Kill(t.Context()))

		newcomer := newMember()
		joined := newcomer.join()
		resp := newMember().request(&kmsg.HeartbeatRequest{Group: "g", MemberID: owner.id, Generation: owner.generation})()
		if err := kerr.ErrorForCode(resp.(*kmsg.HeartbeatResponse).ErrorCode); err != kerr.RebalanceInProgress {
			t.Fatalf("the group did not wait for its earlier member, whose heartbeat returned %v", err)
		}
		owner.client = newMember().client
		owner.join()()
		joined()
		if owner.generation != newcomer.generation {
			t.Errorf("generations %d and %d", owner.generation, newcomer.generation)
		}
	})
}

func TestKillKeepsAssignmentsOfKIP848Group(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		network := new(memnet.Network)
		e := start(t, kafka.Network(network), kafka.Topics(1, "t"))
		// join returns how many partitions a new member is assigned at once.
		join := func(id string) (partitions int) {
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Group, req.MemberID, req.SubscribedTopicNames = "g", id, []string{"t"}
			req.RebalanceTimeoutMillis = int32(rebalanceTimeout.Milliseconds())
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			resp, err := req.RequestWith(t.Context(), connect(t, e, kgo.Dialer(network.DialContext)))
			must(t, err)
			must(t, kerr.ErrorForCode(resp.ErrorCode))
			if resp.Assignment != nil {
				for _, topic := range resp.Assignment.Topics {
					partitions += len(topic.Partitions)
				}
			}
			return partitions
		}
		if n := join("owner"); n != 1 {
			t.Fatalf("the first member got %d partitions, want 1", n)
		}
		must(t, e.Kill(t.Context()))
		if join("newcomer") != 0 {
			t.Error("a new member got the partition that the first member still owns")
		}
	})
}
