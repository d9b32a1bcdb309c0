package sqs

import (
	"fmt"
	"time"
)

// findByHandle decodes a receipt handle and returns its message. m is nil if the
// message is no longer in the queue.
func (q *queue) findByHandle(t text) (m *message, h receiptHandle, err *apiError) {
	if !t.set {
		return nil, h, missingParameter("ReceiptHandle")
	}
	h, ok := parseHandle(t.s)
	if !ok || h.queue != q.uid {
		return nil, h, badHandle(t.s) // SQS-F-24
	}
	return q.received[h.message], h, nil
}

func (m *message) isLatestHandle(h receiptHandle) bool { return uint32(m.receives) == h.receive }

func expiredHandle(t text) *apiError {
	return invalidValue(t.s, "ReceiptHandle", "The receipt handle has expired.")
}

// delete executes DeleteMessage for one receipt handle.
func (q *queue) delete(e *entry, now int64) *apiError {
	m, h, err := q.findByHandle(e.handle)
	switch {
	case err != nil:
		return err
	case m == nil && q.fifo && q.deletedLeaseEnded(h, now):
		return expiredHandle(e.handle) // SQS-F-26
	case m == nil:
		return nil // SQS-F-24
	case q.fifo && (m.state != inFlight || !m.isLatestHandle(h)):
		return expiredHandle(e.handle) // SQS-F-22
	case q.fifo && q.expiresEarly(m, now):
		return expiredHandle(e.handle)
	case !m.isLatestHandle(h) && q.server.staleDeletesIgnored:
		return nil // SQS-F-23
	}
	q.dropReceived(m, now) // even if its lease has ended (SQS-F-21) or another receiver holds it (SQS-F-24)
	q.mayDuplicate(m, now)
	return nil
}

// dropReceived drops a message that has been received. If a FIFO message's
// visibility was changed, it records a tombstone, because clients may still
// send its handle.
func (q *queue) dropReceived(m *message, now int64) {
	if q.fifo && m.visibleAt != m.leaseEnds {
		q.tombs.add(m, now)
	}
	q.drop(m)
}

// deletedLeaseEnded reports whether the lease of a deleted message would have
// ended by now.
func (q *queue) deletedLeaseEnded(h receiptHandle, now int64) bool {
	if at, ok := q.tombs.ends[h.message]; ok {
		return at <= now
	}
	return h.ends <= now
}

// changeVisibility sets when the lease of a message ends (SQS-F-18, SQS-F-40).
func (q *queue) changeVisibility(e *entry, now int64) *apiError {
	v := e.visibility
	if !v.set {
		return missingParameter("VisibilityTimeout")
	}
	d := seconds(v.n)
	if v.n < 0 || d > maxLease {
		return badVisibility(v.n)
	}
	m, h, err := q.findByHandle(e.handle)
	switch {
	case err != nil:
		return err
	case m == nil:
		return invalidValue(e.handle.s, "ReceiptHandle", "Message does not exist or is not available for visibility timeout change.") // SQS-F-20
	case q.fifo && (m.state != inFlight || !m.isLatestHandle(h)):
		return expiredHandle(e.handle)
	case time.Duration(now-m.takenAt).Truncate(time.Second)+d > maxLease:
		return invalidValue(fmt.Sprint(v.n), "VisibilityTimeout", "Total VisibilityTimeout for the message is beyond the limit [43200 seconds]") // SQS-F-73
	}
	// A standard queue accepts any handle of the message (SQS-F-57), even if
	// the message is not in flight (SQS-F-19).
	m.visibleAt = now + int64(d)
	switch {
	case m.state == inFlight && d == 0:
		q.show(m)
	case m.state == inFlight:
		q.hidden.fix(m)
	case d > 0:
		q.hide(m)
	}
	return nil
}
