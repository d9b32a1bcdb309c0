package wire

import (
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/onceline/onceline/adapters/rabbitmq/internal/property"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/messaging/origin"
)

// Decode sets m to the message that d carries. No malformed header prevents a delivery.
func Decode(m *broker.Message, d *amqp.Delivery) {
	m.ID, m.Body, m.Time = d.MessageId, d.Body, d.Timestamp
	var got, types broker.Headers
	var envelope string
	for name, v := range d.Headers {
		switch {
		case name == driver.HeaderTime:
			m.Time = driver.ParseTime(valueText(v))
		case name == driver.HeaderID:
			m.ID = valueText(v)
		case name == driver.HeaderCopy:
			m.Copy = valueText(v)
		case name == driver.HeaderKey:
			m.Key = valueText(v)
		case name == driver.HeaderEnvelope:
			envelope = valueText(v)
		case isBrokerHeader(name), hasPrefixFold(name, broker.ReservedPrefix) && !strings.HasPrefix(name, broker.NativePrefix):
		default:
			value, typ := formatValue(v)
			got = append(got, broker.Header{Key: name, Value: value})
			types = driver.AddProperty(types, name, typ)
		}
	}
	slices.SortFunc(got, byName)
	slices.SortFunc(types, byName)
	if list, err := driver.DecodeHeaders(envelope); err == nil && len(list) > 0 {
		got = property.Reconcile(list, sentNatively(list, d.Headers), got, types)
	} else {
		got = driver.WithTypes(got, types)
	}
	m.Headers = appendDeadLetterHeaders(addProperties(got, d), d.Headers)
}

func byName(a, b broker.Header) int { return strings.Compare(a.Key, b.Key) }

// addProperties adds the headers for the properties of a delivery.
func addProperties(hs broker.Headers, d *amqp.Delivery) broker.Headers {
	for i, value := range [...]string{d.ContentType, d.ContentEncoding, d.CorrelationId, d.ReplyTo, d.Type, d.AppId} {
		if value != "" {
			hs, _ = textFields[i].Add(hs, value)
		}
	}
	if d.Priority != 0 {
		hs = driver.AddProperty(hs, headerPriority, strconv.Itoa(int(d.Priority)))
	}
	hs = driver.AddProperty(hs, headerExpiration, d.Expiration)
	hs = origin.MarkInherited(hs, headerExpiration)
	if d.UserId != "" { // the node has verified it, unlike a header
		hs, _ = property.Field{Name: "user-id"}.Add(hs, d.UserId)
	}
	// For this adapter's own messages, the routing key is part of the topic or is already a
	// header.
	if _, ours := d.Headers[driver.HeaderTime]; !ours {
		if exchange, key := OriginOf(d); exchange != "" {
			hs = driver.AddProperty(hs, headerRoutingKey, key)
		}
	}
	return hs
}

// sentNatively returns the headers of the envelope that Publish also wrote to
// the AMQP table under their own names, in the form in which Decode reads them.
func sentNatively(envelope broker.Headers, arrived amqp.Table) (sent broker.Headers) {
	types := driver.Types(envelope)
	for _, h := range envelope {
		got, present := arrived[h.Key]
		if !isPlainHeaderName(h.Key) || !present && hasPrefixFold(h.Key, "x-") { // a stored message may have those only in its envelope
			continue
		}
		h.Value = valueText(typedValue(h, types))
		if i := slices.IndexFunc(sent, func(s broker.Header) bool { return s.Key == h.Key }); i < 0 {
			sent = append(sent, h)
		} else if h.Value == valueText(got) { // the table has one value of a repeated name
			sent[i] = h
		}
	}
	slices.SortFunc(sent, byName)
	return sent
}

// appendDeadLetterHeaders adds the dead-letter headers. If the message has both
// the broker's x-death header and the adapter's own dead-letter headers,
// x-death is used. It is the newer of the two, because the adapter's copies
// omit it.
func appendDeadLetterHeaders(list broker.Headers, h amqp.Table) broker.Headers {
	if deaths, _ := h["x-death"].([]any); len(deaths) > 0 {
		last, _ := deaths[0].(amqp.Table)
		if queue := valueText(last["queue"]); last != nil && !IsRetryQueue(queue) { // expiry in a retry queue doesn't count
			return append(driver.Unmarked(list), broker.Header{Key: driver.HeaderReason, Value: valueText(last["reason"])},
				broker.Header{Key: driver.HeaderSource, Value: queue})
		}
	}
	if _, marked := h[driver.HeaderReason]; !marked {
		return list
	}
	list = driver.Unmarked(list)
	for _, name := range [...]string{driver.HeaderReason, driver.HeaderSource, driver.HeaderAttempts} {
		if v, ok := h[name]; ok {
			list = append(list, broker.Header{Key: name, Value: valueText(v)})
		}
	}
	return list
}

// AttemptOf returns the number of this delivery. A classic queue reports only whether it is
// a redelivery.
func AttemptOf(d *amqp.Delivery) broker.Attempt {
	earlier, _ := d.Headers[headerAttempts].(string)
	before := number(earlier)
	if n, ok := Integer(d.Headers[headerAcquired]); ok {
		return broker.Attempt{Number: before + n + 1, Trust: broker.Exact}
	}
	n, counted := Integer(d.Headers[headerCount])
	switch {
	case counted:
		return broker.Attempt{Number: before + n + 1, Trust: broker.Exact}
	case d.Redelivered:
		return broker.Attempt{Number: before + 2, Trust: broker.None}
	}
	return broker.Attempt{Number: before + 1, Trust: broker.None}
}

// ReturnsOf returns how often d has returned to its quorum queue, as the queue's limit counts that.
func ReturnsOf(d *amqp.Delivery) int {
	returns, _ := Integer(d.Headers[headerCount])
	return returns
}
