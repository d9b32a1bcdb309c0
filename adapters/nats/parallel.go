package nats

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/adapters/internal/mismatch"
	"github.com/onceline/onceline/broker"
)

// choosesPartitions reports whether the adapter, and not the user, sets e's partitions. An unordered
// subscription works in parallel without them.
func choosesPartitions(e broker.Entity) bool { return e.Parallel && e.Ordered && e.Partitions == 0 }

// requestedPartitions returns the number of partitions of a new stream for e.
func requestedPartitions(e broker.Entity) int {
	if choosesPartitions(e) {
		return orderedPartitions
	}
	return max(e.Partitions, 1)
}

// accountAllowsPartitions reports whether a new stream for e could have a consumer for each partition.
// If not, partitions would rule out every ordered group.
func (c *conn) accountAllowsPartitions(ctx context.Context, e broker.Entity) bool {
	limit, isTiered := 0, false
	if c.choosesReplicas(e) {
		limit, isTiered = c.accountConsumerLimit(ctx, mismatch.DurableReplicas)
	}
	if !isTiered { // an account refuses the replica counts for which it has no tier
		limit, _ = c.accountConsumerLimit(ctx, c.opts.replicas)
	}
	return limit == 0 || limit >= orderedPartitions
}

// warnOfSerialStream reports a stream that lacks the partitions for Entity.Parallel.
func (c *conn) warnOfSerialStream(e broker.Entity, s jetstream.StreamConfig) {
	if choosesPartitions(e) && topicPartitions(s, e.Topic) == 1 {
		c.mismatches.Reportf(&c.Monitor, "nats: topic %s has no partitions in stream %s, so an ordered group handles one message at a time despite Parallel; "+
			"remove Parallel, or use a new topic whose first Ensure has Ordered and Parallel "+
			"(if this topic's had both, check that the account's max_consumers is at least %d, and that no other stream captures %s*)",
			e.Topic, s.Name, orderedPartitions, partitionPrefix(e.Topic))
	}
}

// warnOfSerialConsumer reports a subscription with Entity.Parallel whose consumer k has all partitions.
func (c *conn) warnOfSerialConsumer(e broker.Entity, s jetstream.StreamConfig, k jetstream.ConsumerConfig) {
	if n := topicPartitions(s, e.Topic); e.Parallel && e.Ordered && partitionCount(k.Metadata) < n {
		c.mismatches.Reportf(&c.Monitor, "nats: subscription %s has one consumer for all partitions, so it handles one message at a time despite Parallel; "+
			"use a new group, which gets %d consumers, or remove Parallel", e.Subscription, n)
	}
}

// isFurtherPartition reports whether r receives a partition other than its subscription's first.
func (r *receiver) isFurtherPartition() bool { return r.name() != r.source }

// warnOfAssumedPartition reports, once per subscription, that a partition's consumer doesn't respond.
// Without a lookup, a consumer that never existed looks the same as a consumer without a leader.
func (r *receiver) warnOfAssumedPartition() {
	r.c.mismatches.Reportf(r.Monitor, "nats: subscription %s is assumed to have a consumer for each of %d partitions, but some don't respond, and are polled until they do; "+
		"if it has fewer, allow the lookup or state Entity.Partitions, and otherwise check that its Ensure succeeds", r.source, r.settings.Load().partitions)
}

// withAssumedPartitions adds the assumed number of partitions, and the remedy for a wrong one, to an
// error of a client whose lookup was denied.
func withAssumedPartitions(err error, e broker.Entity, assumed int) error {
	if !e.Ordered || e.Partitions > 0 {
		return err
	}
	return fmt.Errorf("%w (the partition count is taken to be %d; if it is not, allow the lookup or state Entity.Partitions)", err, assumed)
}
