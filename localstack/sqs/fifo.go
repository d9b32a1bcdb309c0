package sqs

import "strings"

// group is a message group of a FIFO queue, with its messages in order. A
// message that is in flight or delayed blocks all later messages of its group.
// It doesn't block the earlier ones (SQS-F-28, SQS-F-50).
type group struct {
	name       string
	head, tail *message
	prev, next *group // links in the queue's groupList
	listed     bool
	busy       bool // a receive is taking messages from the group, and calls updateGroup when it is done
}

// groupList is a linked list of the groups that have a receivable message, in
// the order in which they became receivable. After a receive, a group moves to
// the end (SQS-F-51).
type groupList struct{ first, last *group }

func (l *groupList) push(g *group) {
	g.listed = true
	g.prev, g.next = l.last, nil
	if l.last == nil {
		l.first = g
	} else {
		l.last.next = g
	}
	l.last = g
}

func (l *groupList) remove(g *group) {
	if g.prev == nil {
		l.first = g.next
	} else {
		g.prev.next = g.next
	}
	if g.next == nil {
		l.last = g.prev
	} else {
		g.next.prev = g.prev
	}
	g.prev, g.next, g.listed = nil, nil, false
}

// addToGroup appends a message to its group.
func (q *queue) addToGroup(m *message) {
	g := q.groups[m.group]
	if g == nil {
		g = &group{name: strings.Clone(m.group)} // clone the name, because the group may outlive the message's text
		q.groups[g.name] = g
	}
	m.inGroup = g
	m.gprev, m.gnext = g.tail, nil
	if g.tail == nil {
		g.head = m
	} else {
		g.tail.gnext = m
	}
	g.tail = m
	if q.total <= q.server.backlogLimit {
		q.horizon = m
	}
}

// removeFromGroup removes a message from its group, which may unblock the
// group's next message. It also moves the queue's horizon on, which may make
// one more message receivable.
func (q *queue) removeFromGroup(m *message) {
	g := m.inGroup
	if m.gprev == nil {
		g.head = m.gnext
	} else {
		m.gprev.gnext = m.gnext
	}
	if m.gnext == nil {
		g.tail = m.gprev
	} else {
		m.gnext.gprev = m.gprev
	}
	m.gprev, m.gnext, m.inGroup = nil, nil, nil
	if q.horizon != nil && m.uid <= q.horizon.uid {
		if next := q.horizon.next; next != nil {
			q.horizon = next
			q.updateGroup(next.inGroup)
		} else if q.horizon == m {
			q.horizon = m.prev
		}
	}
	q.updateGroup(g)
}

// updateGroup adds g to the list of ready groups if its first message is
// receivable, and removes it otherwise. It deletes an empty group.
func (q *queue) updateGroup(g *group) {
	switch h := g.head; {
	case g.busy:
	case h == nil:
		if g.listed {
			q.ready.remove(g)
		}
		if q.groups[g.name] == g {
			delete(q.groups, g.name)
		}
	case !g.listed && h.state == ready && q.withinHorizon(h):
		q.ready.push(g)
	case g.listed && h.state != ready:
		q.ready.remove(g)
	}
}

// withinHorizon reports whether m is among the oldest messages of the queue,
// which are the only ones that a receive considers. See [BacklogLimit]
// (SQS-F-32).
func (q *queue) withinHorizon(m *message) bool {
	return q.horizon != nil && m.uid <= q.horizon.uid
}
