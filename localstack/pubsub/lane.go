package pubsub

// lane holds the messages of one ordering key, in order. While some of its
// messages are leased, only the stream that holds them may receive further
// ones.
//
// If a message is redelivered, the later messages are redelivered too (PS-F-21,
// PS-F-38). After a lease expires this happens at once, because the later
// leases end with it. After a nack it happens when none of them is leased any
// more.
//
// The server's lock guards a lane, and must be held to call its methods.
type lane struct {
	sub     *subscription
	key     string
	items   []*item // starts at the first unacked message
	base    uint64  // position of items[0]
	at      uint64  // position of the next message to deliver
	held    int
	owner   *puller // the stream that holds the leased messages; nil if a unary Pull holds them
	rewound bool    // a delivered message must be redelivered, so the lane waits until no message is leased
	active  bool    // the lane is in sub.active
}

func (q *subscription) laneOf(key string) *lane {
	l := q.lanes[key]
	if l == nil {
		l = &lane{sub: q, key: key}
		q.lanes[key] = l
	}
	return l
}

func (l *lane) append(it *item) {
	it.lane, it.at = l, l.base+uint64(len(l.items))
	l.items = append(l.items, it)
	l.activate()
}

// activate adds the lane to the subscription's active list, if it can deliver.
func (l *lane) activate() {
	if l.active || l.at >= l.base+uint64(len(l.items)) || l.held > 0 && (l.owner == nil || l.rewound) {
		return
	}
	l.active = true
	l.sub.active.push(l)
}

// next returns the next item to deliver to p, or nil. more is true if the
// response already contains messages of this lane.
func (l *lane) next(p *puller, more bool) *item {
	if !more && l.held > 0 && (p == nil || l.owner != p || l.rewound) {
		return nil
	}
	for end := l.base + uint64(len(l.items)); l.at < end; l.at++ {
		switch it := l.items[l.at-l.base]; it.state {
		case ready:
			return it
		case done:
			if !l.redeliver(it) {
				continue
			}
			return it
		default:
			return nil // the item is in retry backoff, which blocks the lane
		}
	}
	return nil
}

// redeliver reports whether an acked item must be delivered again because an
// earlier item of its key is being redelivered. If so, it counts the item as
// unacked again. With exactly-once delivery it returns false, because an ack is
// final (PS-F-08).
func (l *lane) redeliver(it *item) bool {
	if l.sub.cfg.EnableExactlyOnceDelivery || !it.ackedEarly {
		return false
	}
	it.ackedEarly = false
	l.sub.open++
	return true
}

// markDelivered records that the next item was delivered to p.
func (l *lane) markDelivered(it *item, p *puller) {
	l.at = it.at + 1
	l.held++
	l.owner = p
}

// markReleased records that an item's lease has ended.
func (l *lane) markReleased() {
	l.held--
	if l.held == 0 {
		l.rewound, l.owner = false, nil
		l.activate()
		l.sub.wakeWaiter()
	}
}

// rewind restarts delivery at the given item.
func (l *lane) rewind(it *item) {
	if it.at < l.at {
		l.at = it.at
		l.rewound = true
	}
}

// revokeLaterLeases ends the leases of all later items in the lane. It is
// called when the lease of the given item has expired.
func (l *lane) revokeLaterLeases(it *item) {
	for _, o := range l.items[it.at+1-l.base:] {
		if o.state == held {
			o.state = ready
			l.sub.release(o)
		}
	}
}

// renewExpiredLease renews an item's expired lease. It returns false unless the
// item is next in the lane and no other item is leased.
func (l *lane) renewExpiredLease(it *item) bool {
	if l.at != it.at || l.held > 0 {
		return false
	}
	l.markDelivered(it, nil)
	return true
}

// trim drops the acked items at the front.
func (l *lane) trim() {
	n := 0
	for n < len(l.items) && l.items[n].state == done {
		l.items[n].ackedEarly = false
		l.items[n] = nil
		n++
	}
	l.items = l.items[n:]
	l.base += uint64(n)
	l.at = max(l.at, l.base)
	if len(l.items) == 0 && l.held == 0 && !l.active {
		delete(l.sub.lanes, l.key)
	}
}
