// Package origin has the headers that record where a received message comes from, so that
// the message keeps its identity and stays available when it is forwarded.
//
// The headers and the content hash are stored in brokers and dedup stores. They must not change.
package origin

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/idshape"
)

// Header is the name of the header that carries an Origin, as "IDHASH:CONTENT:DEDUPID". Its
// name starts with broker.NativePrefix because release 911a1bf refuses to publish any other
// reserved name that it doesn't know.
const Header = broker.NativePrefix + "origin"

// Origin identifies a message that another producer sent with a value in the
// broker's dedup field. A broker compares these values only within a window. So
// if a value arrives twice, the second message is either a retry or a different
// message that reuses the value. Content distinguishes the two cases.
type Origin struct {
	// ID is the Message.ID that the adapter gave the received message. Unlike
	// DedupID, it differs between two messages that the broker stored separately.
	ID string
	// DedupID is the value of the broker's dedup field.
	DedupID string
	// Content is a hash of the parts of the message that stay the same in a retry:
	// its route, key, body and most headers. It is empty if DedupID is a hash of
	// the body, because a retry then can't be distinguished from a new message
	// with the same body.
	Content string
}

// Mark adds Header to a message that another producer sent with dedupID. route is the queue,
// topic or subject that the producer chose. Mark does nothing if dedupID is empty or is the
// message's ID.
func Mark(m *broker.Message, dedupID, route string) { MarkWrapped(m, m, dedupID, route) }

// MarkWrapped adds Header to m, as [Mark] does, but computes the content hash from sent. It is
// for a message that the broker has wrapped in an envelope, as SNS does without raw delivery.
// sent has the key, body and headers that the producer sent.
func MarkWrapped(m, sent *broker.Message, dedupID, route string) {
	if dedupID == "" || dedupID == m.ID {
		return
	}
	content := ""
	if idshape.HashOf(dedupID, sent.Body) == "" {
		content = contentHash(sent, route)
	}
	m.Headers = slices.DeleteFunc(m.Headers, func(h broker.Header) bool { return h.Key == Header })
	m.Headers = append(m.Headers, broker.Header{Key: Header, Value: idHash(m.ID) + ":" + content + ":" + dedupID})
}

// Of returns the Origin recorded in the headers of m, and whether there is one.
// Header includes a hash of the ID of the message that it was written for. Of
// ignores the header if m has another ID, because the headers were then copied
// to a different message.
func Of(m *broker.Message) (Origin, bool) {
	owner, rest, _ := strings.Cut(m.Headers.Get(Header), ":")
	content, dedupID, _ := strings.Cut(rest, ":")
	if dedupID == "" || dedupID == m.ID || owner != idHash(m.ID) {
		return Origin{}, false
	}
	return Origin{ID: m.ID, DedupID: dedupID, Content: content}, true
}

// ContentID returns an ID that is the same for a message and its producer's
// retries, and differs for other messages. It returns "" if retries can't be
// recognized.
func (o Origin) ContentID() string {
	if o.Content == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(o.Content + ":" + o.DedupID))
	return "onceline-content-" + hex.EncodeToString(sum[:16])
}

func idHash(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:8])
}

func contentHash(m *broker.Message, route string) string {
	var fields []byte
	add := func(s string) { fields = append(binary.AppendUvarint(fields, uint64(len(s))), s...) }
	add(route)
	add(m.Key)
	for _, h := range m.Headers {
		if !variesByAttempt(h.Key) {
			add(h.Key)
			add(h.Value)
		}
	}
	h := sha256.New()
	h.Write(binary.AppendUvarint(nil, uint64(len(fields))))
	h.Write(fields)
	h.Write(m.Body)
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// variesByAttempt reports whether a header may differ between attempts to send
// the same message, as trace headers do. Every other header is part of the
// content hash, because treating two different messages as one would lose a
// message.
func variesByAttempt(name string) bool {
	name = strings.ToLower(name)
	switch name {
	case "traceparent", "tracestate", "baggage", "b3", "diagnostic-id", "newrelic", "sentry-trace", "uber-trace-id",
		"x-amzn-trace-id", "x-cloud-trace-context", "_datadog", "attempt", "x-attempt", "retry-count", "x-retry-count":
		return true
	}
	return strings.HasPrefix(name, broker.ReservedPrefix) || strings.HasPrefix(name, "x-b3-") || strings.HasPrefix(name, "x-datadog-")
}
