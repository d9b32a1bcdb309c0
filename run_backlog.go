package onceline

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
	brokerotel "github.com/onceline/onceline/broker/otel"
	"github.com/onceline/onceline/internal/warning"
)

// watchBacklog exports a group's backlog until ctx ends, or a query is denied. The group sets
// received with each delivery.
func (r *run) watchBacklog(ctx context.Context, conn broker.Conn, g *group, received *atomic.Bool) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	report := warning.About{Topic: g.entity.Topic, Group: g.name}.Hook(r.report)

	o := brokerotel.BacklogOptions{ErrorHook: func(err error) {
		switch {
		case errors.Is(err, broker.ErrUnauthorized): // the permission is optional, so no alert may stay on
			stop()
			report(fmt.Errorf("the backlog of group %s is not exported; grant the permission and restart the service to get it: %w", g.Consumer(), err))
		case !errors.Is(err, broker.ErrUnsupported):
			report(err)
		}
	}}
	if r.link.profile.Billed {
		o.Idle = func() bool { return !received.Swap(false) }
	}

	e := backlogEntity(g.entity)
	e.DeadLetter = "" // the table has the dead letters
	return r.telemetry.brokers.WatchBacklog(ctx, conn, e, o)
}

// backlogEntity returns the entity with which the backlog of a group is queried.
func backlogEntity(group broker.Entity) broker.Entity {
	group.NoRetrySearch = true // the table has the retries
	return group
}
