package onceline

import (
	"cmp"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// Topic is a named stream of events whose values have the type T. It is safe for concurrent use.
type Topic[T any] struct {
	s        *Service
	name     string
	settings topicSettings
	shared   *topic
	invalid  error
}

// topic is the state that all declarations of a topic share.
type topic struct {
	entity   broker.Entity
	noResend bool
	outbox   *dedup.Outbox[*sql.Tx]
	limits   atomic.Pointer[broker.Limits]
	ensured  chan struct{} // closed when the topic and all its groups exist
	groups   []*group      // fixed once Run is called
}

var (
	topicName = regexp.MustCompile(`^[a-zA-Z](\.?[\w-])*\.?[a-zA-Z0-9]$`)
	groupName = regexp.MustCompile(`^[a-zA-Z][\w-]*[a-zA-Z0-9]$`)
)

// checkName refuses a name that isn't portable; see [broker.Entity].
func checkName(name string, valid *regexp.Regexp) error {
	if len(name) < 3 || len(name) > 50 || !valid.MatchString(name) {
		return invalidf("a name needs 3 to 50 letters, digits, hyphens and underscores, with a letter first and a letter or digit last; a topic's name may also have single dots")
	}
	return nil
}

var separators = strings.NewReplacer(".", "-", "_", "-")

// checkDistinctLocked refuses a topic that some broker would confuse with a declared one. Service Bus
// ignores case, and SQS, NATS and Kafka treat a dot like another separator.
func (s *Service) checkDistinctLocked(name string) error {
	for other := range s.topics {
		if other != name && strings.EqualFold(separators.Replace(other), separators.Replace(name)) {
			return invalidf("it differs from topic %q only in case or separators, which some brokers ignore", other)
		}
	}
	return nil
}

// NewTopic declares a topic that the service publishes to or handles. Call it before [Service.Run].
// name must be portable; see [broker.Entity].
//
// If the name or an option is invalid, Run and [Topic.Publish] return [broker.ErrInvalid].
func NewTopic[T any](s *Service, name string, options ...TopicOption) *Topic[T] {
	t := &Topic[T]{s: s, name: name, settings: topicSettings{marshal: marshalDefault, unmarshal: unmarshalDefault}}
	for _, apply := range options {
		apply(&t.settings)
	}
	entity := s.link.profile.entity(name, "", t.settings)
	t.invalid = s.declare(fmt.Sprintf("topic %q", name), func() error {
		if err := cmp.Or(checkName(name, topicName), s.checkDistinctLocked(name)); err != nil {
			return err
		}
		switch t.shared = s.topics[name]; {
		case t.settings.marshal == nil || t.settings.unmarshal == nil:
			return invalidf("Codec needs both functions")
		case entity.Topic != name:
			return invalidf("Entities must not change Topic")
		case t.shared == nil:
			t.shared = &topic{entity: entity, noResend: t.settings.noResend, outbox: dedup.NewOutbox(s.db, name, dedup.OutboxOptions{}), ensured: make(chan struct{})}
			t.shared.limits.Store(&s.link.profile.Limits)
			s.topics[name] = t.shared
		case t.shared.entity != entity || t.shared.noResend != t.settings.noResend:
			return invalidf("it is declared twice, with different options")
		}
		return nil
	})
	return t
}
