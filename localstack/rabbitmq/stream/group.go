package stream

import "slices"

// groupKey identifies a single active consumer group by its stream and consumer
// name.
type groupKey struct {
	stream *stream
	name   string
}

// group holds the members of a single active consumer group in the order of
// joining. The first member is active.
type group struct {
	key     groupKey
	members []*subscription
}

// joinGroupLocked adds a member to its group, and activates it if it is the first
// (RMS-F-16).
func (s *Server) joinGroupLocked(sub *subscription) {
	k := groupKey{sub.stream, sub.name}
	g := s.groups[k]
	if g == nil {
		g = &group{key: k}
		s.groups[k] = g
	}
	sub.group = g
	g.members = append(g.members, sub)
	if g.members[0] == sub {
		sub.promoteLocked()
	}
}

// leaveGroupLocked removes a member. If it was active, the next member is
// activated.
func (s *Server) leaveGroupLocked(sub *subscription) {
	g := sub.group
	was := g.members[0] == sub
	g.members = slices.DeleteFunc(g.members, func(o *subscription) bool { return o == sub })
	switch {
	case len(g.members) == 0:
		delete(s.groups, g.key)
	case was:
		g.members[0].promoteLocked()
	}
}

// promoteLocked sends ConsumerUpdate, which activates the member and requests its
// start offset.
func (sub *subscription) promoteLocked() {
	c := sub.conn
	c.correlate++
	id := c.correlate
	c.updates[id] = sub
	c.sendLocked(cmdConsumerUpdate, func(b []byte) []byte { return append(put32(b, id), sub.id, 1) })
	c.wake()
}

// decodeUpdate decodes the response to ConsumerUpdate. Clients send it with or
// without the response bit.
func (c *conn) decodeUpdate(f *frame) requestAction {
	id := f.id
	f.c.u16() // the broker ignores the response code
	at := offsetSpec{}
	if len(f.c.b) > 0 {
		at = f.c.spec()
	}
	return func() bool {
		sub := c.updates[id]
		if sub == nil {
			return true
		}
		delete(c.updates, id)
		if at.kind == specNone {
			at = sub.start
		}
		sub.startAtLocked(at)
		return true
	}
}
