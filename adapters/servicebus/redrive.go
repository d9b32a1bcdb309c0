package servicebus

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/redrive"
)

// RedriveRoute implements redrive.Router. Only its topic can send to a subscription, so the copy
// has to pass the subscription's rules again.
func (c *conn) RedriveRoute(ctx context.Context, m *broker.DeadLetteredMessage, topic string) (r redrive.Route, _ error) {
	src, _ := parseSource(m.Source)
	if strings.EqualFold(src.queue, topic) {
		return redrive.Route{Queue: topic}, nil
	} else if !strings.EqualFold(src.topic, topic) {
		return r, nil
	}
	r.Group = strings.ToLower(src.subscription)
	var pages []admin.ListRulesResponse
	_, err := c.inspect(ctx, broker.Entity{Subscription: m.Source})
	if err == nil {
		if pages, err = allPages(ctx, c.admin.NewListRulesPager(src.topic, src.subscription, nil)); err != nil {
			err = failure(ctx, err, "list the rules of %s", m.Source)
		}
	}
	if errors.Is(err, broker.ErrUnauthorized) || errors.Is(err, errNoAdmin) {
		c.ReportWarning(redrive.Unchecked(m.Source, err))
		return r, nil
	} else if err != nil {
		return r, err
	}
	var rules []admin.RuleProperties
	for _, page := range pages {
		rules = append(rules, page.Rules...)
	}
	remedy := redrivenFilter(r.Group)
	switch {
	case slices.ContainsFunc(rules, func(rule admin.RuleProperties) bool { return passesAll(rule, remedy) }):
	case len(rules) == 0 || slices.ContainsFunc(rules, mayDropCopy):
		return r, broker.Errorf(broker.ErrUnroutable, nil, "the rules of %s may drop the copy; add a rule with the filter %s, without an action", m.Source, remedy)
	default:
		c.ReportWarning(broker.Errorf(broker.ErrConflict, nil, "redrive to %s: the copies must pass its filter again; if that has changed since the messages arrived, it may drop them; a rule with the filter %s prevents that", m.Source, remedy))
	}
	return r, nil
}

// redrivenFilter returns a SQL filter that passes the copies that are addressed to group.
func redrivenFilter(group string) string {
	return "[" + driver.HeaderCopy + "] LIKE '" + redrive.LikePattern(group) + "'"
}

// passesAll reports whether a rule passes every message that filter passes.
func passesAll(rule admin.RuleProperties, filter string) bool {
	sql, _ := rule.Filter.(*admin.SQLFilter)
	_, isTrue := rule.Filter.(*admin.TrueFilter)
	return isTrue || sql != nil && (sql.Expression == "1=1" || sql.Expression == filter)
}

// changedProperty matches the properties in which a copy differs from its original.
var changedProperty = regexp.MustCompile(`(?i)sys\.\W?(messageid|timetolive|expires|enqueued|scheduled|sequence|size|partitionkey)|` + broker.ReservedPrefix)

// mayDropCopy reports whether a rule may pass a message, but not the copy of its dead letter. A
// dead letter has the properties that the rule's action has set.
func mayDropCopy(rule admin.RuleProperties) bool {
	switch f := rule.Filter.(type) {
	case *admin.SQLFilter:
		return rule.Action != nil || changedProperty.MatchString(f.Expression)
	case *admin.CorrelationFilter:
		return rule.Action != nil || f.MessageID != nil
	}
	return true
}

// AddressName implements redrive.Addressee.
func (r *receiver) AddressName() string { return strings.ToLower(r.src.subscription) }
