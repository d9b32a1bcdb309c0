package group

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/adapters/kafka/internal/client"
)

// A cooperative member of a classic group keeps its partitions while it rejoins. If another member
// has died, the join lasts until a timeout. The broker accepts commits in that time (KAF-F-32), but
// franz-go blocks them, so acks would time out as if the broker were down. The member therefore
// sends those commits itself.

// beginRejoin is called before franz-go rejoins a classic group. It waits for a commit that has
// already chosen to go through franz-go, because the join could otherwise overtake and block it.
func (r *Receiver) beginRejoin() {
	r.mu.Lock()
	r.rejoining.Store(true)
	done := r.commitDone
	r.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-r.polls.Done():
		}
	}
}

// commitWhileRejoining sends one commit without waiting for the join.
func (r *Receiver) commitWhileRejoining(ctx context.Context, sent map[int32]kgo.EpochOffset, parts map[int32]*partition) error {
	// Older brokers commit by topic name, and would apply the offsets to a recreated topic.
	// franz-go checks that only for its own commits.
	if _, err := client.SameTopic(ctx, r.cl, r.topic, r.sub.Topic.ID); err != nil {
		return err
	}

	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = r.sub.Group
	req.MemberID, req.Generation = r.cl.GroupMetadata()
	if r.opts.Instance != "" {
		req.InstanceID = &r.opts.Instance
	}
	topic := kmsg.OffsetCommitRequestTopic{Topic: r.topic, TopicID: r.sub.Topic.ID}
	for id, at := range sent {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition: id, Offset: at.Offset, LeaderEpoch: at.Epoch, Timestamp: -1, Metadata: &req.MemberID})
	}
	req.Topics = append(req.Topics, topic)
	if err := r.dropEndedPartitions(req, parts); err != nil {
		return err
	}

	resp, err := req.RequestWith(ctx, r.cl)
	if err != nil {
		return err
	}
	return r.applyCommitResponse(resp, sent, parts)
}
