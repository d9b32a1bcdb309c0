package servicebus

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/onceline/onceline/localstack/entity"
)

// Entities lists the queues, topics and subscriptions, and the dead-letter subqueues that
// hold messages.
func (s *Server) Entities() []entity.Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []entity.Info
	for _, t := range s.topics {
		list = append(list, entity.Info{Kind: "topic", Name: t.path, Messages: int64(t.waiting.all.n)})
	}
	for _, q := range s.queues {
		info := entity.Info{Kind: "queue", Name: q.path, Messages: int64(q.all.n)}
		if q.parent != nil && info.Messages == 0 {
			continue
		}
		if q.topic != nil && q.parent == nil {
			info.Kind = "subscription"
		}
		for m := q.all.head; m != nil; m = m.nodes[inAll].next {
			if m.state == locked {
				info.InFlight++
			}
		}
		list = append(list, info)
	}
	return list
}

// Rule selects the messages that a subscription receives. A rule without a
// filter selects all messages.
type Rule struct {
	Name string

	// SQLFilter is a filter expression. Leave it empty for a correlation filter.
	SQLFilter string

	// System and Application form a correlation filter, which selects the
	// messages that have all of these property values. The keys of System are
	// CorrelationId, MessageId, To, ReplyTo, Label, SessionId, ReplyToSessionId
	// and ContentType.
	System      map[string]string
	Application map[string]any

	// SQLAction optionally changes the properties of selected messages.
	SQLAction string
}

// SetRules replaces the rules of a subscription, including the default one that selects
// all messages.
func (s *Server) SetRules(topic, subscription string, rules ...Rule) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[entityKey(topic+"/Subscriptions/"+subscription)]
	if q == nil {
		return fmt.Errorf("%w: subscription %s of %s", ErrNotFound, subscription, topic)
	}
	old := q.rules
	q.rules = nil
	for _, r := range rules {
		made, err := r.compile()
		if err == nil {
			err = q.addRule(made)
		}
		if err != nil {
			q.rules = old
			return fmt.Errorf("rule %s: %w", r.Name, err)
		}
	}
	return nil
}

func (r Rule) compile() (made *rule, err error) {
	made = &rule{name: r.Name, filter: trueFilter{}}
	if r.SQLFilter != "" {
		made.filter, err = newSQLFilter(r.SQLFilter, nil)
	} else if len(r.System)+len(r.Application) > 0 {
		made.filter, err = r.correlation()
	}
	if err == nil && r.SQLAction != "" {
		made.action, err = newAction(r.SQLAction, nil)
	}
	return made, err
}

func (r Rule) correlation() (*correlation, error) {
	c := new(correlation)
	for _, n := range correlationNames {
		if v, ok := r.System[n.name]; ok {
			c.system = append(c.system, systemValue{n.name, v})
		}
	}
	if len(c.system) < len(r.System) {
		return nil, fmt.Errorf("unknown system property among %v", slices.Sorted(maps.Keys(r.System)))
	}
	for _, name := range slices.Sorted(maps.Keys(r.Application)) {
		c.application = append(c.application, appValue{name, r.Application[name]})
	}
	return c, nil
}

// ParseDuration reads an ISO 8601 duration such as PT30S, as the administration API does.
// The service's value for "unlimited" becomes 0.
func ParseDuration(s string) (time.Duration, error) { return parseDuration(s) }
