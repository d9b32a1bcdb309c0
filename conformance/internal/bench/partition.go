package bench

import (
	"context"
	"errors"

	"github.com/onceline/onceline/broker"
)

// OnOnePartition returns run with one partition for each entity that states no count, whatever the
// default of the broker or the URL is.
//
// Use it if the probe passes a message between two open receivers, because a broker may assign each
// of them other partitions. Also use it if messages without a key must share a sequence or a node.
func OnOnePartition(run func(context.Context, *Bench) error) func(context.Context, *Bench) error {
	return func(ctx context.Context, b *Bench) error {
		UseOnePartition(b)
		return run(ctx, b)
	}
}

// UseOnePartition is like [OnOnePartition], for the entities that the probe creates from now on.
func UseOnePartition(b *Bench) { b.onePartition.Store(true) }

// CreateOnOnePartition is like [Create] under [OnOnePartition], for one entity of a probe.
func CreateOnOnePartition(ctx context.Context, b *Bench, c broker.Conn, e broker.Entity) error {
	return b.create(ctx, c, e, true)
}

// Sequence returns n new messages that arrive in order. They share a key, unless one receiver reads
// them from a single partition. Then their keys differ, so that the receiver can hold several of them
// even if the subscription is ordered.
func Sequence(b *Bench, n int) []broker.Message {
	isOneLog := b.Target.Exclusive && b.onePartition.Load() && b.Entity.Partitions <= 1
	ms := b.Messages(n)
	for i := range ms {
		ms[i].Key = "k"
		if isOneLog {
			ms[i].Key = ms[i].ID
		}
	}
	return ms
}

// ensurePartitioned calls Ensure, with the partition count that the probe needs. An adapter for a
// broker without partitions may refuse every count, so a refusal is retried without it.
func ensurePartitioned(ctx context.Context, c broker.Conn, e broker.Entity, onePartition bool) error {
	if onePartition && e.Partitions == 0 {
		single := e
		single.Partitions = 1
		err := c.Ensure(ctx, single)
		if err == nil || errors.Is(err, broker.ErrUnavailable) || errors.Is(err, broker.ErrBusy) {
			return err
		}
	}
	return c.Ensure(ctx, e)
}
