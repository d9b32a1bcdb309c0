package pubsub

import (
	"context"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/onceline/onceline/broker"
)

// CountGroups implements entities.GroupCounter.
func (c *conn) CountGroups(ctx context.Context, e broker.Entity) (int, error) {
	topic, err := c.topicName(e.Topic)
	if err != nil {
		return 0, err
	}

	n := 0
	for _, err := range c.topics.ListTopicSubscriptions(ctx, &pb.ListTopicSubscriptionsRequest{Topic: topic, PageSize: listPageSize}).All() {
		if err != nil {
			return 0, failure(ctx, needs("pubsub.topics.get", err), "list the subscriptions of %s", topic)
		}
		n++
	}
	return n, nil
}
