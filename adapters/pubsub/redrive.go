package pubsub

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/redrive"
)

// RedriveRoute implements redrive.Router. A subscription's filter tests only attributes and can't
// be changed, so a copy passes it if it has the same attributes.
func (c *conn) RedriveRoute(ctx context.Context, m *broker.DeadLetteredMessage, topic string) (r redrive.Route, _ error) {
	if !strings.HasPrefix(m.Source, "projects/") {
		return r, nil
	}
	sub, err := c.inspectedSubscription(ctx, "look up", m.Source)
	name, _ := c.topicName(topic)
	switch {
	case errors.Is(err, broker.ErrUnauthorized):
		c.ReportWarning(redrive.Unchecked(m.Source, err))
		if m.SourceTopic == "" {
			return r, nil
		}
	case err != nil:
		return r, err
	case sub.Topic != name:
		return r, broker.Errorf(broker.ErrUnroutable, nil, "%s doesn't subscribe to %s", m.Source, topic)
	}
	return redrive.Route{Group: path.Base(m.Source), Prepare: func(_ *broker.DeadLetteredMessage, out *redrive.Copy) error {
		filter, sent := sub.GetFilter(), map[string]string{}
		putHeaders(sent, out.Headers)
		isMissed := func(h broker.Header) bool {
			_, ok := sent[h.Key]
			return !ok && strings.Contains(filter, h.Key)
		}
		if strings.Contains(filter, broker.ReservedPrefix) || slices.ContainsFunc(out.Headers, isMissed) {
			return broker.Errorf(broker.ErrUnroutable, nil, "the filter of %s tests an attribute that differs in the copy", sub.Name)
		}
		return nil
	}}, nil
}

// AddressName implements redrive.Addressee. It omits the project, which has an ID and a number.
func (r *receiver) AddressName() string { return path.Base(r.name) }
