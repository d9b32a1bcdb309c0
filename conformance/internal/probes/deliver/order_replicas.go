package deliver

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/report"
)

var orderReplicasProbe = bench.Probe{
	Name: "order-replicas", Run: probeOrderReplicas,
	Claims: []bench.Claim{{
		ID: boundary.DeliverOrderReplicas, Hop: 2,
		Question: "Does a second receiver get a share of a busy ordered subscription, with partitions if the broker has them?",
		Answers:  bench.Answers(boundary.Duplicates, boundary.Standby, boundary.Shared),
		Meaning:  "If the second receiver is only a standby, more replicas add failover but no throughput, and a slow replica delays every key.",
	}},
}

// probeOrderReplicas looks for an ordered subscription on which only one receiver works,
// or on which all receivers get the same messages.
//
// It publishes one message for each of 16 keys. The first receiver holds one, and a second
// receiver joins. The subscription is shared if the second gets a message, and the first then
// gets a different one. Without that last step, a takeover by the second receiver would look
// like sharing.
func probeOrderReplicas(ctx context.Context, b *bench.Bench) error {
	const claim = boundary.DeliverOrderReplicas
	e, err := setupPartitioned(ctx, b)
	if errors.Is(err, broker.ErrUnsupported) {
		b.NotApplicable(claim, "an ordered subscription is refused: %v", err)
		return nil
	}
	if err != nil {
		return err
	}
	ms := b.Messages(16)
	for i := range ms {
		ms[i].Key = "key " + strconv.Itoa(i)
	}
	if _, err := b.MustPublish(ctx, e.Pub, ms...); err != nil {
		return err
	}
	held, err := b.MustReceive(ctx, e.Rcv)
	if err != nil {
		return err
	}
	second, err := b.NewReceiver(ctx)
	if err != nil {
		return err
	}
	// If a message is expected, wait long enough for a rebalance on a busy machine.
	within := b.LongWait() + 2*b.Target.Session + b.Target.SlowStart
	if b.Target.Boundary.Entries[claim].Declared == boundary.Standby {
		within = b.Patience()
	}
	bySecond, err := b.Receive(ctx, second, 1, within)
	if err != nil {
		return err
	}
	if len(bySecond) == 0 {
		if err := checkTakeover(ctx, b, e.Rcv, second); err != nil {
			return err
		}
		b.Answer(claim, boundary.Standby, "the second receiver got none of %d keys in %s, and got a message after the first had closed", len(ms), within)
		return nil
	}
	byFirst, err := b.Receive(ctx, e.Rcv, 1, within)
	if err != nil {
		return err
	}
	if len(byFirst) == 0 {
		b.Answer(claim, boundary.Standby, "the second receiver took over, and the first got no other key in %s", within)
		return nil
	}
	if bySecond[0].ID == held.ID { // either its partition has moved, or both receivers get every message
		more, err := b.Receive(ctx, second, 1, b.Patience())
		if err != nil {
			return err
		}
		if len(more) > 0 && more[0].ID == byFirst[0].ID {
			b.Answer(claim, boundary.Duplicates, "both receivers got %q and then %q", held.ID, more[0].ID)
			return nil
		}
	}
	b.Answer(claim, boundary.Shared, "the first receiver got %q while the second held %q", byFirst[0].Key, bySecond[0].Key)
	return nil
}

// setupPartitioned is like Bench.Setup, but requests an ordered subscription with a long lease.
// It also requests four partitions if the broker supports them.
func setupPartitioned(ctx context.Context, b *bench.Bench) (e bench.Endpoints, err error) {
	for _, partitions := range []int{4, 0} {
		e, err = b.Setup(ctx, func(w *broker.Entity) {
			w.Ordered, w.Partitions = true, partitions
			if b.Target.WishLease {
				w.Lease = max(w.Lease, headOfLineLease)
			}
		})
		if !errors.Is(err, broker.ErrUnsupported) {
			break
		}
		b.Note("an ordered subscription with Partitions %d is refused: %v", partitions, err)
	}
	return e, err
}

// checkTakeover closes the active receiver, and returns an error unless the standby then
// gets a message. That shows that the standby was waiting, and not broken.
func checkTakeover(ctx context.Context, b *bench.Bench, active, standby broker.Receiver) error {
	b.History.Add(report.Consumer, "close", "", "the first receiver")
	if err := active.Close(ctx); err != nil {
		return fmt.Errorf("close the first receiver: %w", err)
	}
	_, err := awaitAdvancingClock(ctx, b, max(b.Target.Lease, b.Target.Session), func(ctx context.Context) (broker.Delivery, error) { return b.MustReceive(ctx, standby) })
	return err
}
