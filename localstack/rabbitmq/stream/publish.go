package stream

import (
	"encoding/binary"
	"fmt"
)

// publisher is a publisher that a connection has declared.
type publisher struct {
	stream *stream
	ref    string
}

func (c *conn) decodeDeclare(f *frame) requestAction {
	id, ref, name := f.c.u8(), f.c.str(), f.c.str()
	f.stream, f.what = name, ref
	return func() bool {
		s := c.server.streams[key{c.vhost, name}]
		code := uint16(codeOK)
		switch {
		case len(ref) > maxName || c.publishers[id] != nil || c.hasPublisherLocked(name, ref):
			code = codePrecondition
		case s == nil:
			code = codeNoStream
		default:
			c.publishers[id] = &publisher{stream: s, ref: ref}
		}
		c.respondLocked(f, code, nil)
		return code == codeOK
	}
}

// hasPublisherLocked reports whether the connection already has a publisher
// with the reference ref on the named stream.
func (c *conn) hasPublisherLocked(name, ref string) bool {
	for _, p := range c.publishers {
		if ref != "" && p.ref == ref && p.stream.key.name == name {
			return true
		}
	}
	return false
}

func (c *conn) decodeDeletePublisher(f *frame) requestAction {
	id := f.c.u8()
	return func() bool {
		if c.publishers[id] == nil {
			c.respondLocked(f, codeNoPublisher, nil)
			return false
		}
		delete(c.publishers, id)
		c.respondLocked(f, codeOK, nil)
		return true
	}
}

func (c *conn) decodeSequence(f *frame) requestAction {
	ref, name := f.c.str(), f.c.str()
	f.stream, f.what = name, ref
	return func() bool {
		s := c.server.streams[key{c.vhost, name}]
		code, id := uint16(codeOK), uint64(0)
		if s == nil {
			code = codeNoStream
		} else {
			id = s.sequences[ref].id
			s.rollAtRequest(c.server.clock.Now())
		}
		c.respondLocked(f, code, func(b []byte) []byte { return put64(b, id) })
		return code == codeOK
	}
}

// entry is one item of a Publish frame: a message or a sub-entry batch.
type entry struct {
	id      uint64
	records uint32
	data    []byte // encoded as in a chunk; points into the frame's buffer
}

// readPublishFrame decodes a Publish frame. f's cursor must be at the start of
// the frame's fields.
func readPublishFrame(f *frame) (publisher uint8, entries []entry) {
	c := &f.c
	publisher = c.u8()
	n := c.u32()
	entries = make([]entry, 0, min(int(n), len(c.b)/12))
	for ; n > 0 && !c.bad; n-- {
		e := entry{id: c.u64(), records: 1}
		if f.version >= 2 {
			c.raw() // skip the filter value
		}
		from := c.b
		size := 0
		if len(from) > 0 && from[0]&0x80 != 0 {
			c.u8()
			e.records = uint32(c.u16())
			c.u32() // skip the uncompressed size
			c.bytes()
			if e.records == 0 {
				c.bad = true
			}
		} else {
			c.bytes()
		}
		if !c.bad {
			size = len(from) - len(c.b)
			e.data = from[:size]
			entries = append(entries, e)
		}
	}
	return publisher, entries
}

func (c *conn) decodePublish(f *frame) requestAction {
	whole := f.c
	id, entries := readPublishFrame(f)
	if f.c.bad || len(f.c.b) > 0 {
		f.c.bad = true
		return nil
	}
	f.c, f.entries = whole, len(entries) // rewind, because an Error fault decodes the frame again
	c.server.mu.Lock()
	p := c.publishers[id]
	c.server.mu.Unlock()
	if p != nil {
		f.stream = p.stream.key.name
	}
	if len(entries) > 0 && c.server.opts.tracer() != nil {
		f.what = fmt.Sprintf("%d entries, IDs %d to %d", len(entries), entries[0].id, entries[len(entries)-1].id)
	}
	return func() bool { return c.publishLocked(id, entries[:f.entries]) }
}

// publishLocked stores the entries and confirms all of them, including the
// duplicates that it drops (RMS-F-02, RMS-F-03).
func (c *conn) publishLocked(id uint8, entries []entry) bool {
	p := c.publishers[id]
	if p == nil {
		c.sendPublishErrorLocked(id, codeNoPublisher, entries)
		return false
	}
	s := p.stream
	now := c.server.clock.Now()
	fresh, size := 0, 0
	for i := range entries {
		if p.ref != "" {
			if s.isDuplicate(p.ref, entries[i].id) {
				continue
			}
			s.sequences[p.ref] = sequence{id: entries[i].id, chunk: s.next}
		}
		size += len(entries[i].data)
		entries[fresh], entries[i] = entries[i], entries[fresh]
		fresh++
	}
	// The swaps above moved the new entries to the front and kept their order.
	for rest := entries[:fresh]; len(rest) > 0; {
		n := min(len(rest), maxEntries)
		data := make([]byte, 0, size)
		records := uint32(0)
		for i := range n {
			data = append(data, rest[i].data...)
			records += rest[i].records
		}
		s.append(now, n, records, data)
		rest, size = rest[n:], size-len(data)
	}
	c.sendLocked(cmdPublishConfirm, func(b []byte) []byte {
		b = put32(append(b, id), uint32(len(entries)))
		for i := range entries {
			b = put64(b, entries[i].id)
		}
		return b
	})
	return true
}

func (c *conn) sendPublishErrorLocked(id uint8, code uint16, entries []entry) {
	c.sendLocked(cmdPublishError, func(b []byte) []byte {
		b = binary.BigEndian.AppendUint32(append(b, id), uint32(len(entries)))
		for i := range entries {
			b = put16(put64(b, entries[i].id), code)
		}
		return b
	})
}
