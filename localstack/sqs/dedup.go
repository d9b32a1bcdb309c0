package sqs

import (
	"crypto/sha256"
	"strings"
	"time"
)

// dedupWindow is how long a FIFO queue remembers a deduplication ID (SQS-F-02).
// It is also how long a receive can be retried with the same
// ReceiveRequestAttemptId (SQS-F-27).
const dedupWindow = 5 * time.Minute

// dedupKey identifies the duplicates of a message. It is a hash of the
// deduplication ID and, if the deduplication scope is messageGroup, of the
// group (SQS-F-05, SQS-F-06). Unlike a string, a hash doesn't keep the
// message's text in memory, and has no pointer for the garbage collector to
// scan.
type dedupKey [sha256.Size]byte

func dedupKeyOf(m *message, scoped bool) dedupKey {
	var b [2 + 128 + 128]byte
	k := append(b[:0], 0, byte(len(m.dedup)))
	k = append(k, m.dedup...)
	if scoped {
		k[0] = 1
		k = append(k, m.group...)
	}
	return sha256.Sum256(k)
}

// dedupRecord is the record of the first message with a dedup key. It is kept
// even after that message is deleted (SQS-F-04).
type dedupRecord struct {
	id    [36]byte
	seq   uint64
	until int64
}

// dedupMemory holds the dedup keys that are still within the window. The window
// of each key starts at its first message (SQS-F-02), so keys expire in the
// order in which they were added.
type dedupMemory struct {
	known map[dedupKey]dedupRecord
	order []dedupKey
	head  int
}

// find removes the expired keys, and then returns the record for k, if there is
// one.
func (d *dedupMemory) find(k dedupKey, now int64) (dedupRecord, bool) {
	for d.head < len(d.order) {
		first := d.order[d.head]
		if d.known[first].until > now {
			break
		}
		delete(d.known, first)
		d.head++
	}
	if d.head >= 1024 && d.head*2 >= len(d.order) {
		d.order, d.head = append(d.order[:0], d.order[d.head:]...), 0
	}
	f, ok := d.known[k]
	return f, ok
}

// remember records m as the first message with key k. The key must not be
// present already.
func (d *dedupMemory) remember(k dedupKey, m *message, now int64) {
	if d.known == nil {
		d.known = map[dedupKey]dedupRecord{}
	}
	f := dedupRecord{seq: m.uid, until: now + int64(dedupWindow)}
	copy(f.id[:], m.id)
	d.known[k] = f
	d.order = append(d.order, k)
}

// receiveAttempt records the messages that a receive with a
// ReceiveRequestAttemptId returned. It has no pointers to them, so that deleted
// messages can be freed.
type receiveAttempt struct {
	gave  []attemptMessage
	until int64
}

// attemptMessage describes one message of an attempt. uid identifies the
// message, and receive is its receive count at the time. hides is when its
// lease ends now, and ends is the end of the lease that its receipt handle
// encodes.
type attemptMessage struct {
	uid     uint64
	receive uint32
	hides   int64
	ends    int64
}

// attemptMemory holds the recent receive attempts, by ReceiveRequestAttemptId.
type attemptMemory struct {
	known map[string]*receiveAttempt
	sweep int // the size of known at which expired attempts are next removed
}

func (a *attemptMemory) find(id string, now int64) *receiveAttempt {
	t := a.known[id]
	if t != nil && t.until <= now {
		delete(a.known, id)
		return nil
	}
	return t
}

func (a *attemptMemory) remember(id string, t *receiveAttempt, now int64) {
	if a.known == nil {
		a.known = map[string]*receiveAttempt{}
	}
	if len(a.known) >= max(a.sweep, 256) {
		for id, t := range a.known {
			if t.until <= now {
				delete(a.known, id)
			}
		}
		a.sweep = 2 * len(a.known)
	}
	a.known[strings.Clone(id)] = t
}

// tombstones records when the leases of deleted FIFO messages would have ended.
// A repeated delete needs that time (SQS-F-26). Only messages whose visibility
// was changed have an entry, because a receipt handle encodes the original end
// of its lease.
type tombstones struct {
	ends  map[uint64]int64 // keyed by the message's uid
	sweep int
}

func (t *tombstones) add(m *message, now int64) {
	if t.ends == nil {
		t.ends = map[uint64]int64{}
	}
	if len(t.ends) >= max(t.sweep, 1024) {
		for uid, at := range t.ends {
			// After the longest possible lease, the time in the handle has
			// passed too, so the entry is no longer needed.
			if at+int64(maxLease) <= now {
				delete(t.ends, uid)
			}
		}
		t.sweep = 2 * len(t.ends)
	}
	t.ends[m.uid] = m.visibleAt
}
