// Package entity describes the queues, topics and subscriptions of an emulator.
package entity

import (
	"cmp"
	"slices"
)

// Info describes one entity and the number of messages in it.
type Info struct {
	// Kind is the broker's own term: queue, topic, subscription, exchange, stream,
	// consumer or group.
	Kind string `json:"kind"`

	// Name is the entity's name on the broker.
	Name string `json:"name"`

	// Messages counts the messages that are not settled yet, including delayed ones and
	// those in flight. For a log (a stream or a Kafka topic) it counts all that are
	// stored. It is 0 for entities that only route messages.
	Messages int64 `json:"messages"`

	// InFlight counts the messages that a consumer holds. Kafka and RabbitMQ streams
	// don't track that, and report 0.
	InFlight int64 `json:"in_flight"`
}

// Sort orders entities by name, then by kind.
func Sort(list []Info) {
	slices.SortFunc(list, func(a, b Info) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind)) })
}
