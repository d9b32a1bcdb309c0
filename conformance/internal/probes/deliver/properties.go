package deliver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
)

var propertiesProbe = bench.Probe{
	Name: "properties", Run: probeProperties,
	Claims: []bench.Claim{{
		ID: boundary.DeliverProperties, Hop: 2,
		Question: "Do the content type, encoding, correlation ID, reply-to and subject survive publishing, a retry and dead-lettering?",
		Answers:  bench.Answers(boundary.Lost, boundary.Changed, boundary.Kept),
		Meaning:  "A consumer needs them to decode a message and to reply, also after a retry or a redrive.",
	}},
}

var standardProperties = broker.Headers{
	{Key: broker.HeaderContentType, Value: "application/json; charset=utf-8"},
	{Key: broker.HeaderContentEncoding, Value: "identity"},
	{Key: broker.HeaderCorrelationID, Value: "request-7"},
	{Key: broker.HeaderReplyTo, Value: "replies"},
	{Key: broker.HeaderSubject, Value: "order.created"},
}

// probeProperties looks for a property that is lost or repeated when the adapter copies a
// message to retry or dead-letter it.
//
// It publishes a message with all standard properties, and compares them at the first
// delivery, after a delayed nack, and in the dead-letter topic.
func probeProperties(ctx context.Context, b *bench.Bench) error {
	e, deadLetters, err := setupWithDeadLetters(ctx, b, 5, 0)
	if errors.Is(err, broker.ErrUnsupported) {
		e, err = b.Setup(ctx, nil)
	}
	if err != nil {
		return err
	}
	m := b.Message()
	m.Headers = slices.Clone(standardProperties)
	if _, err := b.MustPublish(ctx, e.Pub, m); err != nil {
		return err
	}
	d, err := b.MustReceive(ctx, e.Rcv)
	if err != nil || propertiesDiffer(b, &d, "at the first delivery") {
		return err
	}
	if err := nackWithDelay(ctx, b, e.Rcv, &d); err != nil {
		return err
	}
	if d, err = receiveAfterNack(ctx, b, e.Rcv); err != nil || propertiesDiffer(b, &d, "after a retry") {
		return err
	}
	if deadLetters == nil {
		b.Answer(boundary.DeliverProperties, boundary.Kept, "unchanged at the first delivery and after a retry; there is no dead-letter topic")
		return b.MustAck(ctx, e.Rcv, &d)
	}
	if o := b.Settle(ctx, e.Rcv, &d, broker.DeadLetter, 0); !o.State.OK() {
		return fmt.Errorf("dead-letter %q: %s: %w", d.ID, o.State, o.Err)
	}
	if d, err = b.MustReceive(ctx, deadLetters); err != nil || propertiesDiffer(b, &d, "in the dead-letter topic") {
		return err
	}
	b.Answer(boundary.DeliverProperties, boundary.Kept, "unchanged at the first delivery, after a retry and in the dead-letter topic")
	return b.MustAck(ctx, deadLetters, &d)
}

// propertiesDiffer answers the claim and returns true if d's properties differ from the
// published ones.
func propertiesDiffer(b *bench.Bench, d *broker.Delivery, when string) bool {
	for _, want := range standardProperties {
		switch got := d.Headers.Values(want.Key); {
		case len(got) == 0:
			b.Answer(boundary.DeliverProperties, boundary.Lost, "%s is missing %s", want.Key, when)
			return true
		case len(got) > 1 || got[0] != want.Value:
			b.Answer(boundary.DeliverProperties, boundary.Changed, "%s is %q %s, instead of %q", want.Key, got, when, want.Value)
			return true
		}
	}
	return false
}
