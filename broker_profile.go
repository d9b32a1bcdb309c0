package onceline

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker"
)

// maxDeliveries is the delivery limit of a group. It is high, because the table counts the attempts.
const maxDeliveries = 100

// brokerProfile applies an adapter's traits to the service's URL and entities.
type brokerProfile struct {
	broker.Traits
	scheme string   // for the console and telemetry, which look up their own traits
	url    string   // with the default parameters
	added  []string // the names of those parameters
}

// profileOf returns the profile of a broker URL. Checking the URL is left to the adapter.
func profileOf(address string) brokerProfile {
	p := brokerProfile{Traits: broker.TraitsOf(address)}
	base, query, _ := strings.Cut(address, "?")
	p.scheme, _, _ = strings.Cut(strings.ToLower(base), ":")

	given, _ := url.ParseQuery(query)
	parameters := strings.FieldsFunc(query, func(r rune) bool { return r == '&' })
	for _, name := range slices.Sorted(maps.Keys(p.Parameters)) {
		// An empty value selects the adapter's default.
		parameters = slices.DeleteFunc(parameters, func(p string) bool { return p == name+"=" })
		if !given.Has(name) {
			parameters = append(parameters, name+"="+url.QueryEscape(p.Parameters[name]))
			p.added = append(p.added, name)
		}
	}

	p.url = base
	if len(parameters) > 0 {
		p.url += "?" + strings.Join(parameters, "&")
	}
	return p
}

// entity returns the entity of a group, or of the topic itself if group is empty. The broker stores
// its settings, so a change can make Ensure refuse the entities that exist.
func (p *brokerProfile) entity(topic, group string, s topicSettings) broker.Entity {
	e := broker.Entity{Topic: topic, Group: group, FanOut: true, Ordered: s.ordered, DefaultParameters: strings.Join(p.added, ",")}
	if group != "" && p.DeadLetters {
		e.DeadLetter = topic + "." + group + ".dead"
		e.MaxDeliveries = maxDeliveries
	}
	if p.AdjustEntity != nil {
		p.AdjustEntity(&e)
	}
	if s.adjust != nil {
		s.adjust(&e)
	}

	if e.Group == "" && e.Subscription == "" { // adjust may have set these for all entities
		e.Lease = 0
		e.MaxDeliveries = 0
		e.DeadLetter = ""
	}
	return e
}
