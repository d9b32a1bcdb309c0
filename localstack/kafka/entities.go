package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/localstack/entity"
)

func (b *backend) setup(ctx context.Context) error {
	cl, err := b.newDirectClient()
	if err != nil {
		return err
	}
	defer cl.Close()
	return b.config.Setup(ctx, cl)
}

// Reset returns the emulator to its state at the start. See localstack.Managed.
func (k *Emulator) Reset(ctx context.Context) error {
	return k.core.Reset(ctx, func() {
		k.DenyAdmin(false)
		k.backend.groups.Clear()
		k.backend.groups.Init(k.backend.config.GroupConfigs)
	})
}

// Entities lists the topics, and each consumer group as TOPIC/GROUP with its
// lag. A consumer group appears once it has committed an offset. Share groups
// are not listed. The counts are differences of offsets, so they include
// transaction markers.
func (k *Emulator) Entities(ctx context.Context) ([]entity.Info, error) {
	if err := k.core.Lock(); err != nil {
		return nil, err
	}
	defer k.core.Unlock()
	cl, err := k.backend.newDirectClient()
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	topics, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl)
	if err != nil {
		return nil, fmt.Errorf("localstack: kafka: list topics: %w", err)
	}
	groups, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, cl)
	if err != nil {
		return nil, fmt.Errorf("localstack: kafka: list groups: %w", err)
	}
	var list []entity.Info
	for _, t := range topics.Topics {
		list = append(list, entity.Info{Kind: "topic", Name: *t.Topic, Messages: k.backend.lag(*t.Topic, nil)})
	}
	for _, g := range groups.Groups {
		if info := k.backend.cluster.GroupInfo(g.Group); info != nil {
			for topic, commits := range info.Commits {
				list = append(list, entity.Info{Kind: "group", Name: topic + "/" + g.Group, Messages: k.backend.lag(topic, commits)})
			}
		}
	}
	entity.Sort(list)
	return list, nil
}

// lag returns the number of offsets after the committed ones, summed over the
// topic's partitions. With nil commits, it counts all stored offsets.
func (b *backend) lag(topic string, commits map[int32]kfake.GroupCommit) (n int64) {
	for _, p := range b.cluster.PartitionInfos(topic) {
		n += max(p.HighWatermark-max(p.LogStartOffset, commits[p.Partition].Offset), 0)
	}
	return n
}
