package onceline

import (
	"time"

	"github.com/onceline/onceline/broker"
)

// Event is a message with a typed body.
type Event[T any] struct {
	// ID is required. Events of a topic that have the same ID are copies, and take effect once.
	// Derive it from the business event, so that a repeated request gets the same ID.
	ID string
	// Key is optional. The events of a key are handled one after another; see [Ordered].
	Key string
	// Value is the content.
	Value T
	// Headers are optional. A handler doesn't get those that begin with [broker.ReservedPrefix].
	Headers broker.Headers
	// NotBefore delays the event until that time, on every broker. A delayed event is not ordered
	// with the rest of its key. The field is zero in a handler.
	NotBefore time.Time
	// Attempt is 1 plus the number of the handler's failures for this event. Publish ignores it.
	Attempt int
}
