package stream

import (
	"fmt"
	"slices"
)

// subscription is a consumer of one stream on one connection.
type subscription struct {
	conn   *conn
	id     uint8
	stream *stream
	name   string
	group  *group // nil unless the subscription is a single active consumer
	start  offsetSpec
	active bool // the subscription receives chunks
	next   uint64
	credit int
}

func (c *conn) decodeSubscribe(f *frame) requestAction {
	id, name := f.c.u8(), f.c.str()
	start, credit := f.c.spec(), f.c.u16()
	var props map[string]string
	if len(f.c.b) > 0 {
		props = f.c.props()
	}
	f.stream, f.what = name, props["name"]
	return func() bool {
		s := c.server.streams[key{c.vhost, name}]
		sac := props["single-active-consumer"] == "true" && c.server.versionAtLeast(3, 11)
		code := uint16(codeOK)
		switch {
		case s == nil:
			code = codeNoStream
		case c.subs[id] != nil:
			code = codeSubscriptionExists
		case start.kind == specNone, sac && props["name"] == "", len(props["name"]) > maxName:
			code = codePrecondition
		}
		c.respondLocked(f, code, nil)
		if code != codeOK {
			return false
		}
		if _, filtered := props["filter.0"]; filtered {
			c.server.warnings.Ignored("RabbitMQ", "a stream subscription's filter", name)
		}
		s.rollAtRequest(c.server.clock.Now())
		sub := &subscription{conn: c, id: id, stream: s, name: props["name"], start: start, credit: int(credit)}
		c.subs[id] = sub
		c.order = append(c.order, sub)
		if sac {
			c.server.joinGroupLocked(sub)
		} else {
			sub.startAtLocked(start)
			c.credited = true
		}
		return true
	}
}

// adjustStart implements chaoshook.Settings.StartStreamsAtFirst.
func (s *Server) adjustStart(p offsetSpec) offsetSpec {
	if p.kind == specNext && s.faults.Hooks().Settings().StartStreamsAtFirst {
		p.kind = specFirst
	}
	return p
}

// startAtLocked starts delivery at position p.
func (sub *subscription) startAtLocked(p offsetSpec) {
	sub.next = sub.stream.startOffset(sub.conn.server.adjustStart(p))
	sub.active = true
	sub.stream.subs[sub] = struct{}{}
	sub.conn.server.faults.Hooks().NoteConsumer(sub.stream.key.name)
	sub.conn.wake()
}

func (c *conn) decodeUnsubscribe(f *frame) requestAction {
	id := f.c.u8()
	return func() bool {
		if c.subs[id] == nil {
			c.respondLocked(f, codeNoSubscription, nil)
			return false
		}
		c.server.unsubscribeLocked(c, id)
		c.respondLocked(f, codeOK, nil)
		return true
	}
}

// unsubscribeLocked removes a subscription and activates the next member of its
// group.
func (s *Server) unsubscribeLocked(c *conn, id uint8) {
	sub := c.subs[id]
	delete(c.subs, id)
	c.order = slices.DeleteFunc(c.order, func(o *subscription) bool { return o == sub })
	delete(sub.stream.subs, sub)
	for corr, o := range c.updates {
		if o == sub {
			delete(c.updates, corr)
		}
	}
	if sub.group != nil {
		s.leaveGroupLocked(sub)
	}
}

func (c *conn) decodeCredit(f *frame) requestAction {
	whole := f.c
	id, credit := f.c.u8(), f.c.u16()
	if f.c.bad {
		return nil
	}
	f.c = whole // failLocked may need to read the frame again
	c.server.mu.Lock()
	if sub := c.subs[id]; sub != nil {
		f.stream = sub.stream.key.name
	}
	c.server.mu.Unlock()
	return func() bool {
		sub := c.subs[id]
		code := uint16(codeNoSubscription)
		if sub != nil {
			sub.credit = min(sub.credit+int(credit), 1<<20)
			if sub.active {
				c.credited = true
				return true
			}
			// An inactive subscription keeps the credit, but is sent an error
			// (RMS-F-16).
			code = codePrecondition
		}
		c.sendLocked(cmdCredit|responseBit, func(b []byte) []byte { return append(put16(b, code), id) })
		return sub != nil
	}
}

// deliverLocked appends a Deliver frame to out for each chunk that a
// subscription has credit for. It returns true if it stopped at the size limit,
// with chunks left to send.
func (c *conn) deliverLocked(out *[]byte) (more bool) {
	if c.closing {
		return false
	}
	limit := len(*out) + maxChunkBytesPerWrite
	for again := true; again; {
		again = false
		for _, sub := range c.order {
			if !sub.active || sub.credit == 0 {
				continue
			}
			ch := sub.stream.chunkAtOrAfter(sub.next)
			if ch == nil {
				continue
			}
			if len(*out) > limit {
				return true
			}
			sub.credit--
			sub.next = ch.first + uint64(ch.records)
			i := c.server.faults.StrikeHandout(commandNames[cmdDeliver], func(match string) bool { return match == sub.stream.key.name })
			if i != nil {
				i.Answered(true)
				c.closing = true // the writer closes after sending the earlier output
				return false
			}
			sub.noteDeliveriesLocked(ch)
			*out = c.putChunkLocked(*out, sub, ch)
			if trace := c.server.opts.tracer(); trace != nil {
				trace(fmt.Sprintf("%s %s %d records from %d", commandNames[cmdDeliver], sub.stream.key.name, ch.records, ch.first))
			}
			again = true
		}
	}
	return false
}

// noteDeliveriesLocked reports each record of a chunk to the fault set's
// deviator. A record counts as redelivered if a subscription with the same name
// has received it before.
func (sub *subscription) noteDeliveriesLocked(ch *chunk) {
	s := sub.stream
	if !sub.conn.server.faults.HasDeviator() {
		return
	}
	if s.delivered == nil {
		s.delivered = map[string]uint64{}
	}
	end := ch.first + uint64(ch.records)
	for offset := ch.first; offset < end; offset++ {
		// The client skips the records before its start offset, so they don't
		// count as delivered.
		if sub.start.kind != specOffset || offset >= sub.start.value {
			sub.conn.server.faults.NoteDelivery(s.key.name, offset < s.delivered[sub.name])
		}
	}
	s.delivered[sub.name] = max(s.delivered[sub.name], end)
}

func (c *conn) putChunkLocked(b []byte, sub *subscription, ch *chunk) []byte {
	at := len(b)
	b = beginFrame(b, cmdDeliver)
	b = append(b, sub.id)
	if c.deliverV2 {
		b[at+7] = 2
		last, _ := sub.stream.lastChunkOffset()
		b = put64(b[:at+9], last)
	}
	b = append(b, 0x50, 0) // magic and version, kind
	b = put16(b, ch.entries)
	b = put32(b, ch.records)
	b = put64(b, uint64(ch.time))
	b = put64(b, 1) // epoch
	b = put64(b, ch.first)
	b = put32(b, ch.crc)
	b = put32(b, uint32(len(ch.data)))
	b = put32(b, 0) // trailer
	b = put32(b, 0) // reserved
	return endFrame(append(b, ch.data...), at)
}

func (c *conn) decodeStoreOffset(f *frame) requestAction {
	ref, name, offset := f.c.str(), f.c.str(), f.c.u64()
	f.stream, f.what = name, fmt.Sprintf("%s %d", ref, offset)
	return func() bool {
		s := c.server.streams[key{c.vhost, name}]
		if s == nil || len(ref) > maxName {
			return false
		}
		s.storeOffset(c.server.clock.Now(), ref, offset)
		return true
	}
}

func (c *conn) decodeQueryOffset(f *frame) requestAction {
	ref, name := f.c.str(), f.c.str()
	f.stream, f.what = name, ref
	return func() bool {
		s := c.server.streams[key{c.vhost, name}]
		code, offset := uint16(codeOK), uint64(0)
		if s == nil {
			code = codeNoStream
		} else {
			var known bool
			if offset, known = s.offsets[ref]; !known {
				code = codeNoOffset
			}
			s.rollAtRequest(c.server.clock.Now())
		}
		c.respondLocked(f, code, func(b []byte) []byte { return put64(b, offset) })
		return code == codeOK || code == codeNoOffset
	}
}
