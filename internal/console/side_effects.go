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
			Scan: "On a quorum queue, a scan publishes every message that it reads to the end of the queue, and acks the original. " +
				"This restarts the message's delivery count and TTL, and can change the order. A crash can leave duplicates.",
			Removal: "This also affects other dead letters. A quorum queue gets a new copy of each one that is read, in place of the original. " +
				"A stream gets copies of the earlier ones, which its other groups receive too.",
		}
	case "kafka":
		return sideEffects{
			Removal: "Kafka can't delete a single record, so the selected messages stay in the log until its retention ends. " +
				"If an unselected message precedes one of them, all other messages of that partition are appended again. " +
				"Other groups of this topic receive these copies, so do this only on a dead-letter topic.",
		}
	}
	return sideEffects{}
}
