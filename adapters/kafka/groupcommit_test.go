package kafka

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/onceline/onceline/broker"
)

// franz-go makes the first commit, that after a refusal, and all where topics go by
// their names; the broker has each, whoever made it.
func TestGroupCommitsLikeTheLast(t *testing.T) {
	t.Parallel()
	const refused = 2
	for name, want := range map[string]struct {
		broker []kfake.Opt
		bySDK  []int64 // the last offset that it has committed, after each ack
	}{
		"by ID":   {nil, []int64{1, 1, 3, 3}},
		"by name": {[]kfake.Opt{kfake.MaxVersions(kversion.V3_9_0())}, []int64{1, 2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := cluster(t, 1, want.broker...)
			conn := dial(t, c)
			publish(t, openPublisher(t, conn, "t"), messages(4, 0)...)
			r := openReceiver(t, conn, "t/g")
			var cl *kgo.Client
			if !r.As(&cl) {
				t.Fatal("no client")
			}
			for i, d := range receive(t, r, 4) {
				if i == refused {
					c.ControlKey(int16(kmsg.OffsetCommit), refuseCommit(kerr.RebalanceInProgress))
				}
				wantStates(t, settle(t, r, broker.Ack, d), broker.Confirmed)
				at, bySDK := committedAt(t, conn, "g", 0), cl.CommittedOffsets()["t"][0].Offset
				if at != int64(i+1) || bySDK != want.bySDK[i] {
					t.Errorf("ack %d: the broker has %d; franz-go has committed %d, want %d", i, at, bySDK, want.bySDK[i])
				}
			}
		})
	}
}

// Its heartbeats are answered well, so nothing but the commit tells the member.
func TestGroupJoinsAgainAfterAFencedCommit(t *testing.T) {
	t.Parallel()
	c, _ := cluster(t, 1)
	conn := dial(t, c)
	publish(t, openPublisher(t, conn, "t"), messages(2, 0)...)
	r := openReceiver(t, conn, "t/g")
	ds := receive(t, r, 2)
	wantStates(t, settle(t, r, broker.Ack, ds[0]), broker.Confirmed)
	var joined atomic.Bool
	c.ControlKey(int16(kmsg.JoinGroup), func(kmsg.Request) (kmsg.Response, error, bool) {
		joined.Store(true)
		return nil, nil, false
	})
	c.ControlKey(int16(kmsg.OffsetCommit), refuseCommit(kerr.UnknownMemberID))
	wantStates(t, settle(t, r, broker.Ack, ds[1]), broker.LeaseLost)
	eventually(t, "a join", joined.Load)
}

func refuseCommit(why *kerr.Error) func(kmsg.Request) (kmsg.Response, error, bool) {
	return func(req kmsg.Request) (kmsg.Response, error, bool) {
		topic := req.(*kmsg.OffsetCommitRequest).Topics[0]
		resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
		resp.Topics = []kmsg.OffsetCommitResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID,
			Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: why.Code}}}}
		return resp, nil, true
	}
}
