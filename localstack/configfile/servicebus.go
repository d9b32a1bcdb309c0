package configfile

import (
	"cmp"
	"maps"
	"time"

	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/servicebus"
)

// busSection has the shape of a namespace in Microsoft's Config.json, plus access keys.
type busSection struct {
	Keys []struct {
		At        position
		Name, Key string
		Claims    []string
	}
	Queues []busQueue
	Topics []busTopic
}

type busQueue struct {
	At         position
	Name       string
	Properties busProperties
}

type busTopic struct {
	At            position
	Name          string
	Properties    busProperties
	Subscriptions []struct {
		At         position
		Name       string
		Properties busProperties
		Rules      []busRule
	}
}

type busProperties struct {
	LockDuration, DefaultMessageTimeToLive, DuplicateDetectionHistoryTimeWindow *node
	MaxDeliveryCount                                                            int32
	RequiresSession, RequiresDuplicateDetection, EnablePartitioning             bool
	DeadLetteringOnMessageExpiration                                            bool
	ForwardTo, ForwardDeadLetteredMessagesTo                                    string
}

type busRule struct {
	At         position
	Name       string
	Properties struct {
		FilterType        string
		SQLFilter, Action struct{ SQLExpression string }
		CorrelationFilter struct {
			CorrelationID, MessageID, To, ReplyTo, Label, Subject, SessionID, ReplyToSessionID, ContentType string
			Properties                                                                                      mapping
		}
	}
}

// addMicrosoft reads the Config.json of Microsoft's emulator.
func (s *busSection) addMicrosoft(root *node) error {
	var file struct {
		UserConfig struct {
			Logging    *node
			Namespaces []struct {
				At     position
				Name   string
				Queues []busQueue
				Topics []busTopic
			}
		}
	}
	if err := root.decode(&file); err != nil {
		return err
	}
	for i, namespace := range file.UserConfig.Namespaces {
		if i > 0 {
			return namespace.At.errorf("the file declares a second namespace; the emulator has only one")
		}
		s.Queues, s.Topics = append(s.Queues, namespace.Queues...), append(s.Topics, namespace.Topics...)
	}
	return nil
}

var busClaims = map[string]servicebus.Claims{"send": servicebus.Send, "listen": servicebus.Listen, "manage": servicebus.Manage}

func (s *busSection) configure(c *Config) error {
	for _, k := range s.Keys {
		var claims servicebus.Claims
		for _, name := range k.Claims {
			if busClaims[normalizeKey(name)] == 0 {
				return k.At.errorf("key %q: unknown claim %q; choose Send, Listen or Manage", k.Name, name)
			}
			claims |= busClaims[normalizeKey(name)]
		}
		if k.Key == "" {
			return k.At.errorf("key %q has no value: set key", k.Name)
		}
		c.Options.ServiceBus = append(c.Options.ServiceBus, servicebus.SharedAccessPolicy(k.Name, k.Key, cmp.Or(claims, servicebus.Manage)))
		c.recordLogin(localstack.ServiceBusName, k.Name, k.Key)
	}
	c.Options.SetupServiceBus = s.setup
	return nil
}

func (s *busSection) setup(server *servicebus.Server) error {
	// Forwarding is set last, when its targets exist.
	var forwards []func() error
	create := func(at position, kind, path string, declared busProperties, create func(servicebus.QueueProperties) error) error {
		if declared.MaxDeliveryCount < 0 {
			return at.errorf("%s %q: MaxDeliveryCount is negative", kind, path)
		}
		p, err := declared.convert()
		if err != nil {
			return err
		}
		if declared.ForwardTo != "" || declared.ForwardDeadLetteredMessagesTo != "" {
			forwards = append(forwards, func() error {
				p.ForwardTo, p.ForwardDeadLettersTo = declared.ForwardTo, declared.ForwardDeadLetteredMessagesTo
				return at.wrap("forwarding of", path, server.UpdateQueue(path, p))
			})
		}
		return at.wrap(kind, path, create(p))
	}
	for _, q := range s.Queues {
		if err := create(q.At, "queue", q.Name, q.Properties, func(p servicebus.QueueProperties) error { return server.CreateQueue(q.Name, p) }); err != nil {
			return err
		}
	}
	for _, t := range s.Topics {
		if err := create(t.At, "topic", t.Name, t.Properties, func(p servicebus.QueueProperties) error { return server.CreateTopic(t.Name, p) }); err != nil {
			return err
		}
		for _, sub := range t.Subscriptions {
			err := create(sub.At, "subscription", t.Name+"/Subscriptions/"+sub.Name, sub.Properties, func(p servicebus.QueueProperties) error {
				return server.CreateSubscription(t.Name, sub.Name, p)
			})
			var rules []servicebus.Rule
			for i := 0; i < len(sub.Rules) && err == nil; i++ { // add one rule at a time, so that an error has that rule's line
				var rule servicebus.Rule
				if rule, err = sub.Rules[i].convert(); err == nil {
					rules = append(rules, rule)
					err = sub.Rules[i].At.wrap("subscription", sub.Name, server.SetRules(t.Name, sub.Name, rules...))
				}
			}
			if err != nil {
				return err
			}
		}
	}
	for _, forward := range forwards {
		if err := forward(); err != nil {
			return err
		}
	}
	return nil
}

// convert returns the emulator's form of the properties. It leaves out the
// forwarding targets, which setup sets later.
func (d busProperties) convert() (p servicebus.QueueProperties, err error) {
	duration := func(n *node) time.Duration {
		if n == nil || n.value == nil {
			return 0
		}
		d, invalid := servicebus.ParseDuration(n.text)
		if invalid != nil {
			err = n.typeError("an ISO 8601 duration such as PT30S")
		}
		return d
	}
	p = servicebus.QueueProperties{
		LockDuration: duration(d.LockDuration), TimeToLive: duration(d.DefaultMessageTimeToLive), Window: duration(d.DuplicateDetectionHistoryTimeWindow),
		MaxDeliveries: uint32(d.MaxDeliveryCount), RequiresSession: d.RequiresSession, DuplicateDetection: d.RequiresDuplicateDetection,
		Partitioned: d.EnablePartitioning, DeadLetterExpired: d.DeadLetteringOnMessageExpiration,
	}
	return p, err
}

func (d busRule) convert() (servicebus.Rule, error) {
	p, f := d.Properties, d.Properties.CorrelationFilter
	r := servicebus.Rule{Name: d.Name, SQLAction: p.Action.SQLExpression}
	switch normalizeKey(p.FilterType) {
	case "sql":
		r.SQLFilter = p.SQLFilter.SQLExpression
	case "correlation":
		r.System = map[string]string{
			"CorrelationId": f.CorrelationID, "MessageId": f.MessageID, "To": f.To, "ReplyTo": f.ReplyTo, "Label": cmp.Or(f.Label, f.Subject),
			"SessionId": f.SessionID, "ReplyToSessionId": f.ReplyToSessionID, "ContentType": f.ContentType,
		}
		maps.DeleteFunc(r.System, func(_, value string) bool { return value == "" })
		r.Application = (&node{value: f.Properties}).plainValue().(map[string]any)
	default:
		return r, d.At.errorf("rule %q: FilterType must be Sql or Correlation", d.Name)
	}
	if r.SQLFilter == "" && len(r.System)+len(r.Application) == 0 {
		return r, d.At.errorf("rule %q: its %s filter is empty", d.Name, p.FilterType)
	}
	return r, nil
}
