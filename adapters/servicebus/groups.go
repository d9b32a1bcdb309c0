package servicebus

import (
	"context"

	"github.com/onceline/onceline/broker"
)

// CountGroups implements entities.GroupCounter.
func (c *conn) CountGroups(ctx context.Context, e broker.Entity) (int, error) {
	if c.admin == nil {
		return 0, broker.Errorf(broker.ErrUnsupported, errNoAdmin, "list the subscriptions of %s", e.Topic)
	}

	n := 0
	pages, listErr := allPages(ctx, c.admin.NewListSubscriptionsPager(e.Topic, nil))
	for _, page := range pages {
		n += len(page.Subscriptions)
	}
	if n > 0 {
		return n, nil
	}

	f, err := c.topicFacts(ctx, e.Topic)
	switch {
	case err != nil:
		return 0, failure(ctx, err, "look up %s", e.Topic)
	case f == nil:
		return 0, broker.Errorf(broker.ErrNotFound, nil, "topic %s", e.Topic)
	case f.queue:
		return 0, broker.Errorf(broker.ErrUnsupported, nil, "list the subscriptions of %s: it is a queue", e.Topic)
	case listErr != nil:
		return 0, failure(ctx, listErr, "list the subscriptions of %s", e.Topic)
	}
	return 0, nil
}
