package sqs

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// delivery is one delivery of a message. It copies the counters and times, so
// that it can be encoded without the lock.
type delivery struct {
	m       *message
	receive uint32
	ends    int64
	count   int
	first   int64
}

// receiveParams holds the validated parameters of a ReceiveMessage request.
type receiveParams struct {
	max        int
	wait       time.Duration
	visibility time.Duration
	attempt    string
}

// The longest long poll, in seconds, and the longest lease (SQS-F-18,
// SQS-F-42).
const (
	maxWait  = 20
	maxLease = 12 * time.Hour
)

func (q *queue) parseReceive(r *request) (receiveParams, *apiError) {
	a := receiveParams{max: 1, wait: q.wait, visibility: q.visibility}
	if r.max.set {
		a.max = r.max.n
		if a.max < 1 || a.max > maxBatch {
			return a, invalidValue(strconv.Itoa(a.max), "MaxNumberOfMessages", "Must be between 1 and 10, if provided.")
		}
	}
	if r.wait.set {
		if r.wait.n < 0 || r.wait.n > maxWait {
			return a, invalidValue(strconv.Itoa(r.wait.n), "WaitTimeSeconds", "Must be >= 0 and <= 20, if provided.")
		}
		a.wait = seconds(r.wait.n)
	}
	if v := r.visibility; v.set {
		if v.n < 0 || seconds(v.n) > maxLease {
			return a, badVisibility(v.n)
		}
		a.visibility = seconds(v.n)
	}
	if r.attempt.set && q.fifo { // a standard queue ignores the attempt ID (SQS-F-59)
		a.attempt = r.attempt.s
		if !isValidIdentifier(a.attempt) {
			return a, badIdentifier("ReceiveRequestAttemptId", a.attempt)
		}
	}
	return a, nil
}

func badVisibility(n int) *apiError {
	return invalidValue(strconv.Itoa(n), "VisibilityTimeout", "Must be between 0 and 43200, if provided.")
}

// receiveLocked leases and returns messages. If there are none and a.wait is
// positive, it waits for a message, and releases the lock while it waits. If
// the client disconnects in that time, receiveLocked takes no message, because
// the message would stay hidden with no consumer to handle it.
func (s *Server) receiveLocked(c *call, q *queue, a receiveParams) ([]delivery, *apiError) {
	q.polled = true
	s.faults.Hooks().NoteConsumer(q.name)
	now := s.now()
	q.applyTimeouts(now)
	if a.attempt != "" {
		if got, err := q.replayAttempt(a, now); got != nil || err != nil {
			q.notifyWaiters(now)
			return got, err
		}
	}
	if !q.fifo && a.wait == 0 && q.nInFlight >= s.inFlightLimit {
		return nil, overLimit() // SQS-F-30; a FIFO queue returns no messages instead (SQS-F-31)
	}
	got := s.takeMessagesLocked(q, a, now)
	if len(got) == 0 && a.wait > 0 && c.alive() {
		got = s.longPollLocked(c, q, a)
		now = s.now()
	}
	if q.deleted {
		return nil, noQueue()
	}
	if a.attempt != "" && len(got) > 0 {
		q.recordAttempt(a, got, now)
	}
	q.notifyWaiters(now)
	return got, nil
}

// longPollLocked waits up to a.wait for messages, and leases and returns them. It
// releases the lock while it waits.
func (s *Server) longPollLocked(c *call, q *queue, a receiveParams) []delivery {
	w := q.addWaiter()
	defer q.removeWaiter(w)
	timer := s.clock.AfterFunc(a.wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.expired = true
		w.signal()
	})
	defer timer.Stop()
	for {
		w.clearWoken()
		q.notifyWaiters(s.now())
		s.mu.Unlock()
		select {
		case <-w.wake:
		case <-c.disconnected():
		case <-c.cut:
		}
		s.mu.Lock()
		now := s.now()
		q.applyTimeouts(now)
		if !c.alive() || q.deleted {
			return nil
		}
		if got := s.takeMessagesLocked(q, a, now); len(got) > 0 || w.expired {
			return got
		}
	}
}

func overLimit() *apiError {
	return newAPIError(403, sqsShapePrefix+"OverLimit", "OverLimit", "Too many messages are in flight.")
}

// takeMessagesLocked leases and returns up to a.max messages that are
// receivable now.
func (s *Server) takeMessagesLocked(q *queue, a receiveParams, now int64) []delivery {
	if q.fifo {
		return s.takeFromGroupsLocked(q, a, now)
	}
	var got []delivery
	for len(got) < a.max && q.nInFlight < s.inFlightLimit {
		if q.returned.top() == nil {
			q.mayReorder()
		}
		m := q.fresh.top()
		if r := q.returned.top(); r != nil && (m == nil || r.uid < m.uid) {
			m = r
		} else if m != nil {
			q.fresh.pop()
		} else {
			break
		}
		if m.heapIndex >= 0 {
			q.returned.remove(m)
		}
		if s.expireOrDeadLetterLocked(q, m, now) {
			continue
		}
		got = append(got, q.startLease(m, a, now))
	}
	for _, h := range got {
		if h.m.state == ready { // with a visibility timeout of 0, the message stays receivable
			q.returned.push(h.m)
		}
	}
	return got
}

// takeFromGroupsLocked leases messages from a FIFO queue. It takes as many as
// it can from one group before it moves to the next (SQS-F-51). In each group
// it stops at the first message that is in flight or delayed (SQS-F-28).
func (s *Server) takeFromGroupsLocked(q *queue, a receiveParams, now int64) []delivery {
	var got []delivery
	var visited []*group
	for len(got) < a.max && q.nInFlight < s.inFlightLimit {
		g := q.ready.first
		if g == nil {
			break
		}
		q.ready.remove(g)
		g.busy = true
		visited = append(visited, g)
		for m := g.head; m != nil && m.state == ready && q.withinHorizon(m) && len(got) < a.max && q.nInFlight < s.inFlightLimit; {
			next := m.gnext
			if !s.expireOrDeadLetterLocked(q, m, now) {
				got = append(got, q.startLease(m, a, now))
			}
			m = next
		}
	}
	for _, g := range visited {
		g.busy = false
		q.updateGroup(g)
	}
	return got
}

// expireOrDeadLetterLocked removes a message instead of delivering it, and
// reports whether it did. It drops a message that is past its retention. It
// moves a message that has reached maxReceiveCount to the dead-letter queue
// (SQS-F-34).
func (s *Server) expireOrDeadLetterLocked(q *queue, m *message, now int64) bool {
	if q.expired(m, now) {
		q.drop(m)
		return true
	}
	if q.maxReceives == 0 || m.receives < q.maxReceives {
		return false
	}
	dlq := s.queueByARNLocked(q.target)
	if dlq == nil || dlq == q {
		return false // the dead-letter queue is missing or is q itself, so the message stays
	}
	q.dropReceived(m, now)
	dead := *m
	dead.state, dead.heapIndex, dead.receives, dead.leaseEnds = ready, -1, 0, 0
	dead.inGroup, dead.gprev, dead.gnext = nil, nil, nil
	dead.source = q.arn
	dead.visibleAt = now
	if dlq.fifo {
		dead.enqueuedAt, dead.sentAt = now, now // SQS-F-35
		dead.dedup = m.id                       // SQS-F-740
	}
	dlq.applyTimeouts(now)
	dlq.add(&dead, now)
	dlq.notifyWaiters(now)
	return true
}

// startLease counts a receive of m, starts its lease, and returns the delivery.
func (q *queue) startLease(m *message, a receiveParams, now int64) delivery {
	if m.receives == 0 {
		q.received[m.uid] = m
	}
	q.server.faults.NoteDelivery(q.name, m.count > 0)
	m.receives++
	m.count++
	if m.firstAt == 0 {
		m.firstAt = now
	}
	m.takenAt = now
	m.visibleAt = now + int64(a.visibility)
	m.leaseEnds = m.visibleAt
	if a.visibility > 0 {
		q.hide(m)
	}
	return delivery{m: m, receive: uint32(m.receives), ends: m.leaseEnds, count: m.count, first: m.firstAt}
}

// recordAttempt records the messages that a receive returned under its
// ReceiveRequestAttemptId (SQS-F-27).
func (q *queue) recordAttempt(a receiveParams, got []delivery, now int64) {
	t := &receiveAttempt{gave: make([]attemptMessage, len(got)), until: now + int64(dedupWindow)}
	for i, h := range got {
		t.gave[i] = attemptMessage{uid: h.m.uid, receive: h.receive, hides: h.m.visibleAt, ends: h.ends}
	}
	q.attempts.remember(a.attempt, t, now)
}

// replayAttempt handles a receive that repeats a ReceiveRequestAttemptId. It
// returns the same messages and handles, and restarts their leases (SQS-F-27).
// It returns an error if one of the messages was settled or its lease was
// changed (SQS-F-59). If the ID is unknown or all the leases have ended, it
// returns nil, nil, and the request counts as a new receive.
func (q *queue) replayAttempt(a receiveParams, now int64) ([]delivery, *apiError) {
	t := q.attempts.find(a.attempt, now)
	if t == nil {
		return nil, nil
	}
	over := true
	for _, g := range t.gave {
		m := q.received[g.uid]
		if m == nil || uint32(m.receives) != g.receive || m.visibleAt != g.hides {
			return nil, invalidValue(a.attempt, "ReceiveRequestAttemptId", "The receiveRequestAttemptId is not valid anymore since the receive call is not retryable.")
		}
		over = over && m.state != inFlight
	}
	if over {
		return nil, nil
	}
	got := make([]delivery, len(t.gave))
	for i := range t.gave {
		g := &t.gave[i]
		m := q.received[g.uid]
		m.takenAt, m.visibleAt = now, now+int64(a.visibility)
		g.hides = m.visibleAt
		q.hidden.fix(m)
		got[i] = delivery{m: m, receive: g.receive, ends: g.ends, count: m.count, first: m.firstAt}
	}
	q.applyTimeouts(now) // with a visibility timeout of 0, the leases end at once
	return got, nil
}

// call is a request that is being served.
type call struct {
	ctx context.Context
	cut <-chan struct{} // closed by Restart and Close
}

// disconnected returns a channel that is closed when the client disconnects.
func (c *call) disconnected() <-chan struct{} { return c.ctx.Done() }

func (c *call) alive() bool {
	select {
	case <-c.cut:
		return false
	default:
		return c.ctx.Err() == nil
	}
}

// attributeFilter is the set of attribute names that a request selects
// (SQS-F-64).
type attributeFilter struct {
	all   bool
	names []string
}

func (w attributeFilter) has(name string) bool {
	if w.all {
		return true
	}
	for _, n := range w.names {
		if n == name {
			return true
		}
	}
	return false
}

// matches reports whether a message attribute is selected. Unlike has, it
// treats a name that ends in ".*" as a prefix.
func (w attributeFilter) matches(name string) bool {
	if w.has(name) {
		return true
	}
	for _, n := range w.names {
		if prefix, ok := strings.CutSuffix(n, ".*"); ok && strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func newAttributeFilter(names []string, all ...string) attributeFilter {
	w := attributeFilter{names: names}
	for _, n := range names {
		for _, a := range all {
			w.all = w.all || n == a
		}
	}
	return w
}
