package pubsub

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/messaging/entities"
	"github.com/onceline/onceline/internal/messaging/filters/pubsubfilter"
	"github.com/onceline/onceline/internal/messaging/redrive"
)

// RedriveRoute implements redrive.Router. The copy has to pass the subscription's filter, which
// can differ from the one that the message passed if the subscription was replaced.
func (c *conn) RedriveRoute(ctx context.Context, m *broker.DeadLetteredMessage, topic string) (r redrive.Route, _ error) {
	if !strings.HasPrefix(m.Source, "projects/") {
		return r, nil
	}
	sub, err := c.inspectedSubscription(ctx, "look up", m.Source)
	name, _ := c.topicName(topic)
	switch {
	case errors.Is(err, broker.ErrUnauthorized):
		r.Unchecked = err
		if m.SourceTopic == "" {
			return r, nil
		}
	case err != nil:
		return r, err
	case sub.Topic != name || sub.Detached:
		return r, broker.Errorf(broker.ErrUnroutable, nil, "%s doesn't subscribe to %s", m.Source, topic)
	}
	r.Group = path.Base(m.Source)
	accepts, err := pubsubfilter.Parse(sub.GetFilter())
	if err != nil {
		r.Unchecked = fmt.Errorf("parse its filter: %w", err)
		return r, nil
	} else if accepts == nil {
		return r, nil
	}
	r.Prepare = func(_ *broker.DeadLetteredMessage, out *redrive.Copy) error {
		sent, err := encode(&out.Message, !c.opts.plainKeys)
		if err == nil && !accepts(sent.Attributes) {
			err = broker.Errorf(broker.ErrUnroutable, nil, "the filter of %s rejects the copy; publish a corrected message, or delete this one", sub.Name)
		}
		return err
	}
	return r, nil
}

// AddressName implements redrive.Addressee. It omits the project, which has an ID and a number.
func (r *receiver) AddressName() string { return path.Base(r.name) }

var _ entities.SourceMatcher = (*conn)(nil)

// MatchSource implements entities.SourceMatcher. A dead letter records the subscription's full name.
func (c *conn) MatchSource(_ context.Context, e broker.Entity) (func(string) bool, error) {
	name, err := c.subscriptionName(e.Subscription)
	return func(source string) bool { return source == name }, err
}
