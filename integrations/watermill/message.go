package watermill

import (
	"maps"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/onceline/onceline/broker"
)

// UUIDHeader is the header in which Watermill's drivers for NATS, Kafka,
// RabbitMQ and Pub/Sub keep a message's UUID.
//
// If your service uses package broker directly and shares a topic with
// Watermill, pass this name to broker.IDFromHeader when you subscribe. When you
// publish, set this header to the message's ID.
const UUIDHeader = "_watermill_message_uuid"

// headersOf converts metadata to headers, sorted by name.
func headersOf(metadata message.Metadata) broker.Headers {
	var headers broker.Headers
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		if name != UUIDHeader && !isTransportHeader(name) {
			headers = append(headers, broker.Header{Key: name, Value: metadata[name]})
		}
	}
	return headers
}

// isTransportHeader reports whether name is one of the headers that an adapter writes itself,
// such as onceline-id. Watermill's own drivers copy such headers into a received message's
// metadata. They must be dropped if that message is forwarded, because they describe how it was
// first published, and Publish refuses reserved headers.
func isTransportHeader(name string) bool {
	return strings.HasPrefix(name, broker.ReservedPrefix) && name != broker.HeaderBodyType && name != broker.HeaderTypes &&
		!strings.HasPrefix(name, broker.NativePrefix) && !strings.HasPrefix(name, broker.ReservedPrefix+"dead-letter-")
}

// messageOf converts a delivery to a Watermill message. If a header is repeated,
// it keeps the first value. It copies the payload, because Watermill handlers
// may modify it and a retry reuses the delivery's body.
func messageOf(d *broker.Delivery) *message.Message {
	msg := message.NewMessage(d.ID, slices.Clone(d.Body))
	for _, h := range slices.Backward(d.Headers) {
		if h.Key != UUIDHeader {
			msg.Metadata[h.Key] = h.Value
		}
	}
	return msg
}
