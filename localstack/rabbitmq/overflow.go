package rabbitmq

// exceedsLimits reports whether n messages with a total of b bytes exceed the queue's
// limits.
func (q *queue) exceedsLimits(n int, b int64) bool {
	return q.maxLength >= 0 && int64(n) > q.maxLength || q.maxBytes >= 0 && b > q.maxBytes
}

// refuses reports whether the queue rejects m. A classic queue rejects a
// message that would exceed its limit. A quorum queue starts rejecting only
// after it has exceeded the limit, and continues until it is down to 80% of the
// limit. It can therefore briefly hold more than the limit (RMQ-F-27).
func (q *queue) refuses(m *message, from *channel) bool {
	if q.overflow == dropHead || q.maxLength < 0 && q.maxBytes < 0 {
		return false
	}
	if q.quorum {
		return q.blocks(from)
	}
	if !q.exceedsLimits(q.count+1, q.bytes+m.size()) {
		return false
	}
	if q.overflow == rejectPublishDLX {
		q.deadLetter(item{message: m}, maxLength)
	}
	return true
}

// blocks reports whether a quorum queue rejects the publishes of ch. It blocks only
// the channels that had published to it when it was last over its limit (RMQ-F-27).
func (q *queue) blocks(ch *channel) bool {
	if ch == nil {
		return q.full
	}
	if _, known := ch.enqueuers[q]; !known {
		if ch.enqueuers == nil {
			ch.enqueuers = map[*queue]int{}
		}
		ch.enqueuers[q] = q.overflows
		q.enforceLimits()
	}
	return q.full && ch.enqueuers[q] < q.overflows
}

// enforceLimits brings the queue back to its limit after a message was added.
func (q *queue) enforceLimits() {
	if q.maxLength < 0 && q.maxBytes < 0 || q.deleted {
		return
	}
	if q.overflow != dropHead {
		if q.quorum && q.exceedsLimits(q.count, q.bytes) {
			q.full = true
			q.overflows++
		}
		return
	}
	for q.count > 0 && q.exceedsLimits(q.count, q.bytes) {
		q.deadLetter(q.take(), maxLength)
	}
	q.armExpiry()
}

// belowLimits reports whether a full quorum queue accepts messages again, which
// it does at 80% of its limits.
func (q *queue) belowLimits() bool {
	return (q.maxLength < 0 || int64(q.count) <= q.maxLength*4/5) && (q.maxBytes < 0 || q.bytes <= q.maxBytes*4/5)
}
