package rabbitmq

import (
	"regexp"
	"slices"

	"github.com/onceline/onceline/localstack/rabbitmq/amqp"
)

// Policy is a RabbitMQ policy. Its Definition is applied to a queue or exchange
// whose name matches Pattern, at the time of the declaration. Only the matching
// policy with the highest priority applies. Streams ignore policies.
type Policy struct {
	VHost    string
	Pattern  *regexp.Regexp
	ApplyTo  string // all, queues, classic_queues, quorum_queues or exchanges
	Priority int

	// Definition has RabbitMQ's policy keys: alternate-exchange, and the names
	// of queue arguments without "x-". If the declaration has the same
	// argument, the argument overrides the policy. The exception is a numeric
	// setting, for which the lower value applies. A negative delivery limit
	// means no limit, so the other value applies.
	Definition amqp.Table
}

// WithPolicies adds policies.
func WithPolicies(policies ...Policy) Option {
	return func(s *settings) { s.policies = append(s.policies, policies...) }
}

// matchingPolicy returns the definition of the highest-priority policy that
// matches the named queue or exchange, or nil. kinds lists the ApplyTo values
// that cover the entity, in addition to "all".
func (v *vhost) matchingPolicy(name string, kinds ...string) amqp.Table {
	var best *Policy
	for i, p := range v.s.policies {
		if p.VHost == v.name && (p.ApplyTo == "all" || slices.Contains(kinds, p.ApplyTo)) && p.Pattern.MatchString(name) &&
			(best == nil || p.Priority > best.Priority) {
			best = &v.s.policies[i]
		}
	}
	if best == nil {
		return nil
	}
	return best.Definition
}

// readArgsAndPolicy merges the queue's policy into its arguments, and applies
// the result with readArgs. It then restores q.args, because later declarations
// are compared with the declared arguments.
func (q *queue) readArgsAndPolicy(s *Server) *exception {
	if q.stream {
		return q.readArgs(s)
	}
	declared, kind := q.args, "classic_queues"
	if q.quorum {
		kind = "quorum_queues"
	}
	defer func() { q.args = declared }()
	q.args = slices.Clone(declared)
	for _, f := range q.v.matchingPolicy(q.name, "queues", kind) {
		f.Name = "x-" + f.Name
		i := slices.IndexFunc(q.args, func(a amqp.Field) bool { return a.Name == f.Name })
		switch {
		case !slices.Contains(q.knownArgs(), f.Name):
		case i < 0:
			q.args = append(q.args, f)
		default:
			own, isNumber := amqp.Int(q.args[i].Value)
			if limit, ok := amqp.Int(f.Value); ok && isNumber {
				q.args[i].Value = min(own, limit)
				if f.Name == "x-delivery-limit" && min(own, limit) < 0 { // any limit overrides -1 (RMQ-F-700)
					q.args[i].Value = max(own, limit)
				}
			}
		}
	}
	return q.readArgs(s)
}
