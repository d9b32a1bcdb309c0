package nats

import (
	"cmp"
	"context"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/redrive"
)

// RedriveRoute implements redrive.Router. The copy goes to the subject that the message had.
func (c *conn) RedriveRoute(ctx context.Context, m *broker.DeadLetteredMessage, topic string) (r redrive.Route, _ error) {
	stream, consumer, err := splitSubscription(m.Source)
	if err != nil {
		return r, nil
	}
	k, err := c.lookUpConsumer(ctx, stream, consumer)
	var s jetstream.StreamConfig
	if err == nil {
		s, err = c.lookUpStream(ctx, stream)
	}
	if c.lookupDenied(err) {
		if err := redrive.Unchecked(ctx, c.ReportWarning, m.Source, err); err != nil {
			return r, err
		}
	} else if err != nil {
		return r, wrapError(ctx, err, "look up %s", m.Source)
	}
	onlyOwnSubjects := len(s.Subjects) > 0 && len(s.Sources) == 0 && s.SubjectTransform == nil
	if m.SourceTopic == "" { // the caller may be moving the message to an unrelated topic
		if name, _ := c.streamOf(ctx, topic); name != stream || !receives(k, topic) {
			return r, nil
		}
	}
	return redrive.Route{Group: m.Source, Prepare: func(m *broker.DeadLetteredMessage, out *redrive.Copy) error {
		out.To = cmp.Or(m.SourceRoute, topic)
		out.Headers = slices.DeleteFunc(out.Headers, func(h broker.Header) bool { return h.Key == headerSubject })
		if !receives(k, out.To) || onlyOwnSubjects && !covered(out.To, s.Subjects) {
			return broker.Errorf(broker.ErrUnroutable, nil, "consumer %s no longer receives the subject %s", m.Source, out.To)
		}
		return nil
	}}, nil
}

// AddressName implements redrive.Addressee.
func (r *receiver) AddressName() string { return r.source }
