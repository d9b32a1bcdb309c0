package share

import (
	"context"

	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/broker"
)

// findDeleted returns ErrDropped if the group has more unsettled offsets than the log holds. It
// must precede the first fetch, which moves the group to the log's start. The group's start offset
// alone proves nothing, because it can be too low (KAF-F-701).
//
// The lookups are optional. Their order ensures that concurrent changes can only hide a loss.
func (r *Receiver) findDeleted(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, client.RequestTimeout)
	defer cancel()
	admin, topic := r.cluster.Admin, r.sub.Topic.Name

	starts, _ := admin.ListStartOffsets(ctx, topic)
	isTrimmed := false
	for _, start := range starts[topic] {
		isTrimmed = isTrimmed || start.Offset > 0
	}
	if !isTrimmed {
		return nil
	}
	groups, _ := admin.DescribeShareGroupOffsets(ctx, r.sub.Group)
	ends, _ := admin.ListEndOffsets(ctx, topic)

	var deleted int64
	for id, o := range groups[r.sub.Group].Offsets[topic] {
		start, hasStart := starts.Lookup(topic, id)
		end, hasEnd := ends.Lookup(topic, id)
		if hasStart && hasEnd && o.Err == nil && start.Err == nil && end.Err == nil && o.StartOffset >= 0 {
			deleted += max(0, min(o.Lag-(end.Offset-start.Offset), start.Offset-o.StartOffset))
		}
	}
	if deleted == 0 {
		return nil
	}
	return broker.Errorf(broker.ErrDropped, nil, "receive from %s: at least %d offsets were deleted before they were settled; check the topic's retention", r.name, deleted)
}
