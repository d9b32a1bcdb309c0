package sqs

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"math/rand/v2"
	"strings"
)

// state is the state of a message in its queue. It determines which heap, if
// any, holds the message.
type state uint8

const (
	ready    state = iota // receivable, unless an earlier message of its FIFO group blocks it
	inFlight              // received, and hidden until visibleAt
	delayed               // sent, and hidden until visibleAt
	gone                  // deleted, moved, purged or past its retention
)

// message is a stored message. Its text doesn't change after the send, so it
// may be read without the server's lock. The lock guards all other fields.
// Times are Unix nanoseconds on the server's clock.
type message struct {
	uid   uint64 // increases in order of arrival in the queue
	text  string // backing storage for the strings below, so that they need only one allocation
	id    string
	body  string
	md5   string // the body's checksum
	group string
	dedup string
	trace string // system attribute AWSTraceHeader
	attrs []attribute
	// attrsMD5 is the checksum of all attributes, or "" if there are none.
	attrsMD5 string
	escaped  bool   // the body needs escapes in JSON
	source   string // ARN of the queue that dead-lettered it

	state      state
	heapIndex  int32
	receives   int // receives from this queue; compared with maxReceiveCount (SQS-F-34)
	count      int // ApproximateReceiveCount (SQS-F-33); keeps counting in a dead-letter queue (SQS-F-60)
	sentAt     int64
	enqueuedAt int64 // the start of the retention period (SQS-F-35)
	visibleAt  int64
	firstAt    int64 // time of the first receive
	takenAt    int64 // time of the latest receive, from which maxLease counts (SQS-F-18)
	leaseEnds  int64 // visibleAt as of the latest receive; the receipt handle encodes it

	prev, next   *message // links in the queue, in order of arrival
	gprev, gnext *message // links in the message's FIFO group
	inGroup      *group
}

// newMessage builds a message from e. It copies e's strings, because e is valid
// only during its request.
func newMessage(e *entry, dedup string) *message {
	m := &message{escaped: e.body.escaped, heapIndex: -1}
	n := 36 + 32 + 32 + len(e.body.s) + len(e.group.s) + len(dedup)
	for i := range e.attrs {
		a := &e.attrs[i]
		n += len(a.name) + len(a.kind) + len(a.value)
	}
	var b strings.Builder
	b.Grow(n)
	var fixed [36]byte
	uuid(&fixed)
	b.Write(fixed[:])
	sum := md5.Sum([]byte(e.body.s))
	hex.Encode(fixed[:], sum[:])
	b.Write(fixed[:32])
	if len(e.attrs) > 0 {
		sum = sumAttributes(e.attrs)
		hex.Encode(fixed[:], sum[:])
		b.Write(fixed[:32])
	}
	b.WriteString(e.body.s)
	b.WriteString(e.group.s)
	b.WriteString(dedup)
	for i := range e.attrs {
		a := &e.attrs[i]
		b.WriteString(a.name)
		b.WriteString(a.kind)
		b.WriteString(a.value)
	}
	m.text = b.String()
	rest := m.text
	cut := func(n int) string {
		s := rest[:n]
		rest = rest[n:]
		return s
	}
	m.id, m.md5 = cut(36), cut(32)
	if len(e.attrs) > 0 {
		m.attrsMD5 = cut(32)
	}
	m.body, m.group, m.dedup = cut(len(e.body.s)), cut(len(e.group.s)), cut(len(dedup))
	if len(e.attrs) > 0 {
		m.attrs = make([]attribute, len(e.attrs))
		for i, a := range e.attrs {
			m.attrs[i] = attribute{name: cut(len(a.name)), kind: cut(len(a.kind)), value: cut(len(a.value)), binary: a.binary}
		}
	}
	for _, a := range e.system {
		m.trace = strings.Clone(a.value) // AWSTraceHeader is the only system attribute
	}
	return m
}

// uuid writes a random UUID (version 4).
func uuid(dst *[36]byte) {
	var u [16]byte
	binary.LittleEndian.PutUint64(u[:], rand.Uint64())
	binary.LittleEndian.PutUint64(u[8:], rand.Uint64())
	u[6], u[8] = u[6]&0x0f|0x40, u[8]&0x3f|0x80
	hex.Encode(dst[:8], u[:4])
	dst[8] = '-'
	hex.Encode(dst[9:13], u[4:6])
	dst[13] = '-'
	hex.Encode(dst[14:18], u[6:8])
	dst[18] = '-'
	hex.Encode(dst[19:23], u[8:10])
	dst[23] = '-'
	hex.Encode(dst[24:], u[10:])
}

// sumAttributes returns the MD5 checksum of attrs, which must be sorted by name
// (SQS-F-61). For each attribute it hashes the name, the type, a byte that is 1
// for text or 2 for binary, and the value. Each string is preceded by its
// length.
func sumAttributes(attrs []attribute) [md5.Size]byte {
	var scratch [1024]byte // large enough for most messages, which avoids an allocation
	b := scratch[:0]
	put := func(s string) {
		b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
		b = append(b, s...)
	}
	for i := range attrs {
		a := &attrs[i]
		put(a.name)
		put(a.kind)
		if a.binary {
			b = append(b, 2)
		} else {
			b = append(b, 1)
		}
		put(a.value)
	}
	return md5.Sum(b)
}

// receiptHandle is a decoded receipt handle. Each receive of a message creates
// a new one.
type receiptHandle struct {
	queue   uint64 // the queue's uid, so that a recreated queue rejects the old handles
	message uint64
	receive uint32 // the message's receive count when the handle was issued
	ends    int64  // the end of the lease when the handle was issued
}

const handleBytes = 3 + 8 + 8 + 4 + 8 + 4

// castagnoli is the table for a handle's checksum, which distinguishes an
// invalid handle from an expired one.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (h receiptHandle) append(dst []byte) []byte {
	var raw [handleBytes]byte
	b := append(raw[:0], 1, 1, 1) // encodes as "AQEB", the prefix of real receipt handles
	b = binary.BigEndian.AppendUint64(b, h.queue)
	b = binary.BigEndian.AppendUint64(b, h.message)
	b = binary.BigEndian.AppendUint32(b, h.receive)
	b = binary.BigEndian.AppendUint64(b, uint64(h.ends))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return base64.StdEncoding.AppendEncode(dst, b)
}

// parseHandle decodes a receipt handle. ok is false if the emulator can't have
// issued s.
func parseHandle(s string) (h receiptHandle, ok bool) {
	var raw [handleBytes + 2]byte
	if len(s) != base64.StdEncoding.EncodedLen(handleBytes) {
		return h, false
	}
	n, err := base64.StdEncoding.Decode(raw[:], []byte(s))
	b := raw[:]
	if err != nil || n != handleBytes ||
		crc32.Checksum(b[:handleBytes-4], castagnoli) != binary.BigEndian.Uint32(b[handleBytes-4:]) {
		return h, false
	}
	h.queue = binary.BigEndian.Uint64(b[3:])
	h.message = binary.BigEndian.Uint64(b[11:])
	h.receive = binary.BigEndian.Uint32(b[19:])
	h.ends = int64(binary.BigEndian.Uint64(b[23:]))
	return h, true
}
