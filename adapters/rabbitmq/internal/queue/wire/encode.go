package wire

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/messaging/origin"
)

// Encoder encodes one message after another into the same table. That is safe because the
// SDK has written a message when its publish returns.
type Encoder struct {
	table  amqp.Table
	room   int  // bytes available for the table
	more   bool // the table holds headers other than the time and the route
	timeMS int64
	time   any // timeMS as a string, boxed only once
}

// SetFrameSize sets the size of the frame into which a message's properties must fit.
func (e *Encoder) SetFrameSize(n int) { e.room = n - frameRoom/2 }

// Encode encodes m into p.
func (e *Encoder) Encode(m *broker.Message, p *amqp.Publishing) error {
	if e.table == nil {
		e.table = make(amqp.Table, 8)
	}
	if e.more {
		clear(e.table)
		e.more, e.time = false, nil
	}
	field, natural := MessageIDOf(m)
	size := 0
	if ms := m.Time.UnixMilli(); e.time == nil || ms != e.timeMS {
		e.timeMS, e.time = ms, driver.FormatTime(m.Time)
		e.table[driver.HeaderTime] = e.time
	}
	if !natural {
		size += e.add(driver.HeaderID, m.ID)
	}
	if m.Copy != "" {
		size += e.add(driver.HeaderCopy, m.Copy)
	}
	if m.Key != "" {
		size += e.add(driver.HeaderKey, m.Key)
	}
	hs := m.Headers
	if m.Route == "" {
		delete(e.table, headerRoutingKey)
	} else {
		// The header keeps the route in a copy that is published from a delivery, as by a redrive to all groups.
		e.table[headerRoutingKey] = m.Route
		size += 1 + len(headerRoutingKey) + FieldSize(e.table[headerRoutingKey])
		hs = slices.DeleteFunc(slices.Clone(hs), func(h broker.Header) bool { return h.Key == headerRoutingKey })
	}
	if len(hs) > 0 {
		size += e.addUser(hs)
	}
	if size > e.room {
		return broker.Errorf(broker.ErrTooLarge, nil, "publish %q: the headers take %d bytes encoded, over the limit of %d", m.ID, size, e.room)
	}
	*p = amqp.Publishing{Headers: e.table, MessageId: field, Timestamp: m.Time, DeliveryMode: amqp.Persistent, Body: m.Body}
	if len(m.Headers) == 0 {
		return nil
	}
	setProperties(p, m.Headers)
	return setExpiration(p, m)
}

// setProperties sets the AMQP properties for which hs has a header. It skips a
// value for which the node would close the channel, and the header still
// carries that value. It never sets user-id, because the node accepts only the
// publisher's own user name.
func setProperties(p *amqp.Publishing, hs broker.Headers) {
	for i, field := range [...]*string{&p.ContentType, &p.ContentEncoding, &p.CorrelationId, &p.ReplyTo, &p.Type, &p.AppId} {
		if value := textFields[i].Find(hs).Value; len(value) <= MaxField && utf8.ValidString(value) {
			*field = value
		}
	}
	if p.ReplyTo == "amq.rabbitmq.reply-to" { // needs a consumer on the same channel
		p.ReplyTo = ""
	}
	if text := hs.Get(headerPriority); text != "" {
		if n, err := strconv.ParseUint(text, 10, 8); err == nil {
			p.Priority = uint8(n)
		}
	}
}

// maxExpiration is the longest time to live that RabbitMQ accepts, in milliseconds. It is ten years.
const maxExpiration = 315_360_000_000

// setExpiration sets the expiration that m requests. It refuses an invalid one, because the message
// would never expire.
func setExpiration(p *amqp.Publishing, m *broker.Message) error {
	text := origin.Requested(m.Headers, headerExpiration)
	if text == "" {
		return nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > maxExpiration || len(text) > MaxField {
		return broker.Errorf(broker.ErrInvalid, nil, "publish %q: header %s is %q, want a number of milliseconds, up to ten years", m.ID, headerExpiration, text)
	}
	p.Expiration = text
	return nil
}

// MessageIDOf returns a message's message-id property, which must be UTF-8 and fit a short
// string. natural is true if it is the unchanged ID.
func MessageIDOf(m *broker.Message) (field string, natural bool) {
	if m.ID == "" && m.Copy == "" {
		return "", true // possible only with validation off
	}
	return driver.DedupID(m, MaxField, utf8.ValidString)
}

// add adds a header and returns about how many bytes it takes.
func (e *Encoder) add(name string, value any) int {
	e.more = true
	e.table[name] = value
	return 1 + len(name) + FieldSize(value)
}

// addUser adds the user's headers to the table. A table keeps no order and
// can't repeat a name. If it can't reproduce the list exactly, the whole list
// is also encoded into one header, the envelope.
func (e *Encoder) addUser(hs broker.Headers) (size int) {
	exact, types := true, driver.Types(hs)
	for i := range hs {
		name := hs[i].Key
		if !isPlainHeaderName(name) {
			exact = false
			continue
		}
		if i > 0 && name <= hs[i-1].Key {
			exact = false
			if _, again := e.table[name]; again {
				continue
			}
		}
		size += e.add(name, typedValue(hs[i], types))
	}
	if !exact {
		size += e.add(driver.HeaderEnvelope, driver.EncodeHeaders(hs))
	}
	return size
}

// typedValue returns a header's value in its declared type, or as a string if it can't have
// that type.
func typedValue(h broker.Header, types broker.Headers) any {
	if v, ok := parseValue(h.Value, types.Get(h.Key)); ok {
		return v
	}
	return h.Value
}

// EncodeRedriven encodes a redriven copy for queue, which is sent to the destination to. It records the
// original exchange and routing key in the same headers as the copy of a delayed nack, so that
// receivers report them.
func (e *Encoder) EncodeRedriven(m broker.Message, queue string, to Destination, p *amqp.Publishing) error {
	topic, key := m.Headers.Get(HeaderRedriveTopic), m.Headers.Get(HeaderRedriveKey)
	exchange, _, _ := strings.Cut(topic, "/")
	m.Headers = slices.DeleteFunc(slices.Clone(m.Headers), IsRedriveHeader)

	err := e.Encode(&m, p)
	e.add(headerFailedTopic, topic) // for DeriveTopic, if the copy fails again
	e.add(headerExchange, exchange)
	e.add(headerRoute, key)
	e.add(headerAttempts, "0")
	if to.Exchange == "" && to.Key != queue {
		e.add("BCC", []any{queue})
	}
	return err
}
