package sqs

import (
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
)

// jsonObject builds a JSON object by appending to a buffer. Each method returns
// the updated value.
type jsonObject struct {
	b     []byte
	empty bool
}

func beginObject(b []byte) jsonObject { return jsonObject{append(b, '{'), true} }

func (o jsonObject) end() []byte { return append(o.b, '}') }

// key writes a key and its colon. The key must not need escaping.
func (o jsonObject) key(k string) jsonObject {
	if !o.empty {
		o.b = append(o.b, ',')
	}
	o.b = append(appendPlain(o.b, k), ':')
	o.empty = false
	return o
}

// plain writes a string member whose value needs no escaping.
func (o jsonObject) plain(k, v string) jsonObject {
	o = o.key(k)
	o.b = appendPlain(o.b, v)
	return o
}

func (o jsonObject) str(k, v string) jsonObject {
	o = o.key(k)
	o.b = appendQuoted(o.b, v)
	return o
}

// optionalStr writes a string member, unless its value is empty.
func (o jsonObject) optionalStr(k, v string) jsonObject {
	if v == "" {
		return o
	}
	return o.str(k, v)
}

func (o jsonObject) num(k string, n int) jsonObject {
	o = o.key(k)
	o.b = strconv.AppendInt(o.b, int64(n), 10)
	return o
}

// pairs writes a member whose value is a map of strings, unless the map is
// empty.
func (o jsonObject) pairs(k string, ps []pair) jsonObject {
	if len(ps) == 0 {
		return o
	}
	o = o.key(k)
	m := beginObject(o.b)
	for _, p := range ps {
		if !m.empty {
			m.b = append(m.b, ',')
		}
		m.empty = false
		m.b = append(appendQuoted(m.b, p.key), ':')
		m.b = appendQuoted(m.b, p.value)
	}
	o.b = m.end()
	return o
}

func (o jsonObject) urls(k string, names []string, in scope, h host) jsonObject {
	o = o.key(k)
	o.b = append(o.b, '[')
	for i, n := range names {
		if i > 0 {
			o.b = append(o.b, ',')
		}
		o.b = appendQuoted(o.b, h.url(in, n))
	}
	o.b = append(o.b, ']')
	return o
}

func sortedPairs(m map[string]string) []pair {
	ps := make([]pair, 0, len(m))
	for k, v := range m {
		ps = append(ps, pair{k, v})
	}
	slices.SortFunc(ps, func(a, b pair) int { return strings.Compare(a.key, b.key) })
	return ps
}

// appendSequence appends seq in the form of an SQS sequence number. Those have
// 20 digits, increase with gaps, and don't fit in 64 bits (SQS-F-12).
func appendSequence(b []byte, seq uint64) []byte {
	const step = 256
	b = append(b, "188"...)
	var d [17]byte
	n := seq * step
	for i := len(d) - 1; i >= 0; i-- {
		d[i] = byte('0' + n%10)
		n /= 10
	}
	return append(b, d[:]...)
}

// sendResult writes the members that describe a sent message: its ID, its
// checksums and, on a FIFO queue, its sequence number.
func (o jsonObject) sendResult(q *queue, m sendResult) jsonObject {
	o = o.plain("MessageId", m.id).plain("MD5OfMessageBody", m.md5)
	if m.attrsMD5 != "" {
		o = o.plain("MD5OfMessageAttributes", m.attrsMD5)
	}
	if m.systemMD5 != "" {
		o = o.plain("MD5OfMessageSystemAttributes", m.systemMD5)
	}
	if q.fifo {
		o = o.key("SequenceNumber")
		o.b = append(appendSequence(append(o.b, '"'), m.seq), '"')
	}
	return o
}

// batchResults builds the response to a batch request. It lists the successful
// entries first, then the failed ones (SQS-F-14).
type batchResults struct {
	b         []byte
	object    jsonObject
	succeeded int
	failed    []failedEntry
}

type failedEntry struct {
	e   *entry
	err *apiError
}

func (r *batchResults) beginSuccess(e *entry) {
	if r.succeeded == 0 {
		r.b = append(r.b, `{"Successful":[`...)
	} else {
		r.b = append(r.b, ',')
	}
	r.succeeded++
	r.object = beginObject(r.b).plain("Id", e.id.s)
}

func (r *batchResults) endSuccess() { r.b = r.object.end() }

func (r *batchResults) addFailure(e *entry, err *apiError) {
	r.failed = append(r.failed, failedEntry{e, err})
}

func (r *batchResults) end() []byte {
	if r.succeeded > 0 {
		r.b = append(r.b, ']')
	} else {
		r.b = append(r.b, `{"Successful":[]`...)
	}
	for i, f := range r.failed {
		r.b = append(r.b, choose(i == 0, `,"Failed":[`, ",")...)
		o := beginObject(r.b).plain("Id", f.e.id.s).str("Code", f.err.code).str("Message", f.err.msg).key("SenderFault")
		r.b = append(strconv.AppendBool(o.b, f.err.isSenderFault()), '}')
	}
	if len(r.failed) > 0 {
		r.b = append(r.b, ']')
	}
	return append(r.b, '}')
}

func appendError(b []byte, e *apiError) []byte {
	return beginObject(b).plain("__type", e.shape).str("message", e.msg).end()
}

// appendJSON appends the message's JSON for a ReceiveMessage response, with the
// requested system and message attributes.
func (h *delivery) appendJSON(b []byte, q *queue, system, attrs attributeFilter) []byte {
	m := h.m
	o := beginObject(b).plain("MessageId", m.id).key("ReceiptHandle")
	o.b = receiptHandle{queue: q.uid, message: m.uid, receive: h.receive, ends: h.ends}.append(append(o.b, '"'))
	o.b = append(o.b, '"')
	o = o.plain("MD5OfBody", m.md5).key("Body")
	if m.escaped {
		o.b = appendQuoted(o.b, m.body)
	} else {
		o.b = appendPlain(o.b, m.body)
	}
	if system.all || len(system.names) > 0 {
		o = h.writeSystemAttributes(o, q, system)
	}
	if len(m.attrs) > 0 && (attrs.all || len(attrs.names) > 0) {
		o = m.writeAttributes(o, attrs)
	}
	return o.end()
}

// senderID is the SenderId attribute of every message.
const senderID = "AIDAONCELINEEMULATOR0"

func (h *delivery) writeSystemAttributes(o jsonObject, q *queue, w attributeFilter) jsonObject {
	m := h.m
	was := len(o.b)
	o = o.key("Attributes")
	a := beginObject(o.b)
	num := func(name string, n int64) {
		if w.has(name) {
			a = a.key(name)
			a.b = append(strconv.AppendInt(append(a.b, '"'), n, 10), '"')
		}
	}
	str := func(name, v string) {
		if v != "" && w.has(name) {
			a = a.str(name, v)
		}
	}
	str("SenderId", senderID)
	num("ApproximateFirstReceiveTimestamp", h.first/1e6)
	num("ApproximateReceiveCount", int64(h.count))
	num("SentTimestamp", m.sentAt/1e6)
	if q.fifo && w.has("SequenceNumber") {
		a = a.key("SequenceNumber")
		a.b = append(appendSequence(append(a.b, '"'), m.uid), '"')
	}
	str("MessageDeduplicationId", m.dedup)
	str("MessageGroupId", m.group)
	str("AWSTraceHeader", m.trace)
	str("DeadLetterQueueSourceArn", m.source)
	if a.empty {
		o.b = o.b[:was] // the message has none of the requested attributes, so remove the key again
		o.empty = false
		return o
	}
	o.b = a.end()
	return o
}

// writeAttributes writes the requested message attributes, and a checksum that
// covers only those attributes (SQS-F-64).
func (m *message) writeAttributes(o jsonObject, w attributeFilter) jsonObject {
	some := m.attrs
	sum := m.attrsMD5
	if !w.all {
		some = make([]attribute, 0, len(m.attrs))
		for _, a := range m.attrs {
			if w.matches(a.name) {
				some = append(some, a)
			}
		}
		if len(some) == 0 {
			return o
		}
		if len(some) < len(m.attrs) {
			md5 := sumAttributes(some)
			sum = hex.EncodeToString(md5[:])
		}
	}
	o = o.plain("MD5OfMessageAttributes", sum).key("MessageAttributes")
	o.b = append(o.b, '{')
	for i := range some {
		a := &some[i]
		if i > 0 {
			o.b = append(o.b, ',')
		}
		o.b = append(appendQuoted(o.b, a.name), ':')
		v := beginObject(o.b).str("DataType", a.kind)
		if a.binary {
			v = v.key("BinaryValue")
			v.b = base64.StdEncoding.AppendEncode(append(v.b, '"'), []byte(a.value))
			v.b = append(v.b, '"')
		} else {
			v = v.str("StringValue", a.value)
		}
		o.b = v.end()
	}
	o.b = append(o.b, '}')
	return o
}

// appendQuoted appends s as a JSON string.
func appendQuoted(b []byte, s string) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	from := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b = append(b, s[from:i]...)
		from = i + 1
		switch c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, `\n`...)
		case '\r':
			b = append(b, `\r`...)
		case '\t':
			b = append(b, `\t`...)
		default:
			b = append(b, `\u00`...)
			b = append(b, hex[c>>4], hex[c&15])
		}
	}
	b = append(b, s[from:]...)
	return append(b, '"')
}

// appendPlain appends s, which needs no escapes, as a JSON string.
func appendPlain(b []byte, s string) []byte {
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}
