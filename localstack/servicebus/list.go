package servicebus

// A message can be linked into three lists: all messages of its queue by
// sequence number, the ready messages and the locked messages.
const (
	inAll = iota
	inReady
	inLocked
	lists
)

type place struct {
	prev, next *message
	in         *list
}

// list is an intrusive doubly linked list of messages, so that removing a
// settled message from the middle takes constant time.
type list struct {
	which      int
	head, tail *message
	hint       *message // the last message that insertBySeq inserted, where its next search starts
	n          int
}

func (l *list) pushBack(m *message) { l.insertAfter(m, l.tail) }

// insertAfter inserts m after at, or at the front if at is nil.
func (l *list) insertAfter(m, at *message) {
	w := l.which
	next := l.head
	if at != nil {
		next = at.nodes[w].next
		at.nodes[w].next = m
	} else {
		l.head = m
	}
	if next != nil {
		next.nodes[w].prev = m
	} else {
		l.tail = m
	}
	m.nodes[w] = place{prev: at, next: next, in: l}
	l.n++
}

func (l *list) remove(m *message) {
	w := l.which
	nd := m.nodes[w]
	if nd.in != l {
		return
	}
	if nd.prev != nil {
		nd.prev.nodes[w].next = nd.next
	} else {
		l.head = nd.next
	}
	if nd.next != nil {
		nd.next.nodes[w].prev = nd.prev
	} else {
		l.tail = nd.prev
	}
	if l.hint == m {
		l.hint = nd.prev
	}
	m.nodes[w] = place{}
	l.n--
}

// insertBySeq inserts m in sequence number order. Released messages usually
// return in order and near the front, so the search starts at the previous
// insertion.
func (l *list) insertBySeq(m *message) {
	if l.tail == nil || l.tail.seq < m.seq {
		l.pushBack(m)
		return
	}
	at := l.hint
	if at != nil && at.seq > m.seq {
		at = nil
	}
	for next := l.after(at); next != nil && next.seq < m.seq; next = l.after(at) {
		at = next
	}
	l.insertAfter(m, at)
	l.hint = m
}

// insertByLock inserts m in order of lock expiry. That is at the tail, unless
// the entity's lock duration has changed.
func (l *list) insertByLock(m *message) {
	at := l.tail
	for at != nil && at.lockedUntil.After(m.lockedUntil) {
		at = at.nodes[l.which].prev
	}
	l.insertAfter(m, at)
}

// after returns the message after at, or the first message if at is nil.
func (l *list) after(at *message) *message {
	if at == nil {
		return l.head
	}
	return at.nodes[l.which].next
}
