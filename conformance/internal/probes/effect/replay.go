package effect

import (
	"context"
	"errors"
	"fmt"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
)

var replayProbe = bench.Probe{
	Name: "replay", Run: probeReplay,
	Claims: append([]bench.Claim{{
		ID: boundary.EffectReplay, Hop: 3,
		Question: "Without a dedup store, how often is an effect applied if the message is deliberately published again?",
		Answers:  bench.Answers(boundary.Lost, boundary.Twice, boundary.Once),
		Meaning:  "Replays and dead-letter resubmissions are safe only if the consumer recognises the messages.",
	}, {
		ID: boundary.EffectCommitUnknown, Hop: 3,
		Question: "Without a dedup store, how often is an effect applied if its response is lost and the consumer nacks?",
		Answers:  bench.Answers(boundary.Lost, boundary.Twice, boundary.Once),
		Meaning:  "Retrying may duplicate the effect and acking may lose it. Only a marker stored with the effect shows whether it was applied.",
	}, {
		ID: boundary.EffectRewind, Hop: 3,
		Question: "Without a dedup store, how often is an effect applied if a log is read again from an earlier offset?",
		Answers:  bench.Answers(boundary.Lost, boundary.Twice, boundary.Once),
		Meaning:  "Resetting offsets repeats every effect since that offset.",
	}}, storeClaimDefinitions(replayed, commitUnknown, rewound)...),
}

// probeReplay looks for an effect that is applied twice in three scenarios:
//   - A handled message is published again on purpose, as from a dead-letter topic or an
//     archive. The probe republishes it with the same ID and another Copy.
//   - The response to applying the effect is lost, so the consumer nacks. The probe
//     handles the redelivery.
//   - A log is read again from an earlier position, if the broker can rewind.
func probeReplay(ctx context.Context, b *bench.Bench) error {
	e, err := b.Setup(ctx, b.RelaxLease)
	if err != nil {
		return err
	}
	if err := openStores(ctx, b, false, replayed, commitUnknown, rewound); err != nil {
		return err
	}
	m := b.Message()
	if err := replay(ctx, b, e, m); err != nil {
		return err
	}
	if err := answerEffects(ctx, b, replayed, m.ID, "the message was handled, republished as another copy, and handled again"); err != nil {
		return err
	}
	u, err := b.PublishAndReceive(ctx, e)
	if err != nil {
		return err
	}
	if err := applyWithLostResponses(ctx, b, &u, "the consumer"); err != nil {
		return err
	}
	if err := b.MustNack(ctx, e.Rcv, &u); err != nil {
		return err
	}
	if err := handleNext(ctx, b, e, u.ID, "the consumer, on the redelivery"); err != nil {
		return err
	}
	if err := answerEffects(ctx, b, commitUnknown, u.ID, "the effect's response was lost, and the message was nacked and handled again"); err != nil {
		return err
	}
	return rewind(ctx, b, e)
}

// rewind handles a message, rewinds the subscription to it, and handles it again.
func rewind(ctx context.Context, b *bench.Bench, e bench.Endpoints) error {
	d, err := b.PublishAndReceive(ctx, e)
	if err != nil {
		return err
	}
	if err := b.ApplyEffect(ctx, &d, "the consumer"); err != nil {
		return err
	}
	if err := b.MustAck(ctx, e.Rcv, &d); err != nil {
		return err
	}
	if err := e.Rcv.Close(ctx); err != nil {
		return err
	}
	e.Rcv, err = e.Conn.OpenReceiver(ctx, b.Entity.Subscription, broker.StartFrom(func(partition string) (broker.Position, bool) {
		return d.Position, partition == d.Position.Partition
	}))
	if errors.Is(err, broker.ErrUnsupported) {
		for _, id := range effectClaims(rewound) {
			b.NotApplicable(id, "the subscription can't be rewound: %v", err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	if err := handleNext(ctx, b, e, d.ID, "the consumer, after the rewind"); err != nil {
		return err
	}
	return answerEffects(ctx, b, rewound, d.ID, "the message was handled, and handled again after the subscription was rewound to it")
}

// replay handles m, republishes it with another Copy, and handles that too.
func replay(ctx context.Context, b *bench.Bench, e bench.Endpoints, m broker.Message) error {
	if _, err := b.MustPublish(ctx, e.Pub, m); err != nil {
		return err
	}
	d, err := b.MustReceive(ctx, e.Rcv)
	if err != nil {
		return err
	}
	if err := b.ApplyEffect(ctx, &d, "the consumer"); err != nil {
		return err
	}
	if err := b.MustAck(ctx, e.Rcv, &d); err != nil {
		return err
	}
	c := m
	c.Copy = "replay 1"
	if _, err := b.MustPublish(ctx, e.Pub, c); err != nil {
		return err
	}
	return handleNext(ctx, b, e, m.ID, "the consumer, on the republished copy")
}

// handleNext handles the next delivery, which must be of the message id. If none arrives,
// it checks with another message that the receiver works.
func handleNext(ctx context.Context, b *bench.Bench, e bench.Endpoints, id, who string) error {
	ds, err := b.Receive(ctx, e.Rcv, 1, b.LongWait())
	if err != nil {
		return err
	}
	if len(ds) == 0 {
		b.Note("%q was never delivered to %s", id, who)
		return b.CheckAlive(ctx, e.Pub, e.Rcv)
	}
	if ds[0].ID != id {
		return fmt.Errorf("received %q, not %q", ds[0].ID, id)
	}
	if err := b.ApplyEffect(ctx, &ds[0], who); err != nil {
		return err
	}
	return b.MustAck(ctx, e.Rcv, &ds[0])
}
