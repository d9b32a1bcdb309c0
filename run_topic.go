package onceline

import (
	"context"
	"errors"
	"fmt"

	"github.com/onceline/onceline/broker"
)

// startTopic creates the entities of a topic, and starts its groups.
func (r *run) startTopic(ctx context.Context, conn broker.Conn, t *topic) error {
	entities := []broker.Entity{t.entity}
	for _, g := range t.groups {
		entities = append(entities, g.entity)
	}
	if r.config.NoEnsure {
		entities = nil
	}
	for _, e := range entities {
		err := r.setUp(ctx, "set up topic "+e.Topic, func(ctx context.Context) error { return conn.Ensure(ctx, e) })
		if errors.Is(err, broker.ErrConflict) {
			return fmt.Errorf("%w; to use an existing entity, match its settings with the options onceline.Ordered and onceline.Entities, or in the broker's URL", err)
		} else if err != nil {
			return err
		}
	}
	close(t.ensured)
	for _, g := range t.groups {
		r.startGroup(ctx, conn, g)
	}
	// Learn the size limits before the first event. A service that only consumes may lack the
	// permission, and the relay reports the error if there is an event to send.
	_ = r.setUp(ctx, "read the limits of topic "+t.entity.Topic, func(ctx context.Context) error {
		p, err := publisherOpener{r.Service}.OpenPublisher(ctx, t.entity.Topic)
		if err != nil {
			return err
		}
		return closeInTime(p)
	})
	return nil
}
