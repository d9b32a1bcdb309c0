package console

import "strings"

// sideEffects describes how a broker's scans and removals affect the messages that stay.
type sideEffects struct {
	// Scan is set if a scan writes to the broker. A read-only console then scans only with the
	// user's consent.
	Scan string
	// Removal is shown before a redrive or a delete.
	Removal string
}

// sideEffects returns the warnings for b. On RabbitMQ they cover every queue type, because
// only the adapter knows the type.
func (b Broker) sideEffects() sideEffects {
	switch strings.ToLower(b.Scheme) {
	case "rabbitmq", "rabbitmq+tls", "amqp", "amqps":
		return sideEffects{
			Scan: "On a quorum queue before RabbitMQ 4.3, a scan publishes every message that it reads to the end of the queue, and acks the original. " +
				"This restarts the message's delivery count and TTL. A crash can leave duplicates.",
			Removal: "This also affects other dead letters. Before RabbitMQ 4.3, a quorum queue gets a new copy of each one, in place of the original. " +
				"A stream can get copies too, which its other groups receive.",
		}
	case "kafka":
		return sideEffects{
			Removal: "Kafka can't delete a single record. " +
				"If an unselected message precedes a selected one, all other messages of that partition are appended again. " +
				"Other groups of this topic receive these copies, so do this only on a dead-letter topic.",
		}
	}
	return sideEffects{}
}
