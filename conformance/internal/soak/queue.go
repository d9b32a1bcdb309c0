package soak

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
)

// sentinelPrefix is the ID prefix of sentinel messages. A sentinel is published after all other
// messages, so its delivery shows that the queue is drained.
const sentinelPrefix = "witness-"

// soakQueue holds the messages that a soak publishes, and tracks their receipts and
// deliveries.
type soakQueue struct {
	messages []broker.Message
	index    map[string]int // index in messages, by ID

	mu             sync.Mutex
	next           int
	confirmed      []bool
	arrived        []bool
	confirmedCount int
	missing        int // messages with a successful receipt that haven't been delivered
	progress       chan struct{}
}

// soakIDs returns the IDs for a soak of n messages.
func soakIDs(n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("s%06d", i)
	}
	return ids
}

func newSoakQueue(ids []string, body int) *soakQueue {
	n := len(ids)
	q := &soakQueue{messages: make([]broker.Message, n), index: make(map[string]int, n),
		confirmed: make([]bool, n), arrived: make([]bool, n), progress: make(chan struct{}, 1)}
	bytes := bytes.Repeat([]byte{'x'}, body)
	for i, id := range ids {
		q.messages[i] = broker.Message{ID: id, Body: bytes}
		q.index[id] = i
	}
	return q
}

func (q *soakQueue) batches(size int) int { return (len(q.messages) + size - 1) / size }

// nextBatch returns the next batch, nil after the last.
func (q *soakQueue) nextBatch(n int) []broker.Message {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = min(n, len(q.messages)-q.next)
	if n == 0 {
		return nil
	}
	q.next += n
	return q.messages[q.next-n : q.next : q.next]
}

// recordReceipts records the successful receipts.
func (q *soakQueue) recordReceipts(ms []broker.Message, rs []broker.Receipt) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range ms {
		at := q.index[ms[i].ID]
		if !rs[i].Verdict.OK() || q.confirmed[at] {
			continue
		}
		q.confirmed[at] = true
		q.confirmedCount++
		if !q.arrived[at] {
			q.missing++
		}
	}
}

// accepted returns the number of messages with a successful receipt.
func (q *soakQueue) accepted() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.confirmedCount
}

// recordDeliveries records deliveries.
func (q *soakQueue) recordDeliveries(ds []broker.Delivery) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range ds {
		at, ok := q.index[ds[i].ID]
		if !ok || q.arrived[at] {
			continue
		}
		q.arrived[at] = true
		if q.confirmed[at] {
			q.missing--
		}
		select {
		case q.progress <- struct{}{}:
		default:
		}
	}
}

// complete reports whether every message with a successful receipt has been delivered.
func (q *soakQueue) complete() bool { return q.undelivered() == 0 }

// undelivered returns the number of messages with a successful receipt that haven't been
// delivered.
func (q *soakQueue) undelivered() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.missing
}

// waitDrained waits until every message with a successful receipt has been delivered. It gives
// up if no new message arrives for the duration quiet, or if ctx ends. Publishing must have
// finished.
func (q *soakQueue) waitDrained(ctx context.Context, quiet time.Duration) {
	timer := time.NewTimer(quiet)
	defer timer.Stop()
	for !q.complete() {
		select {
		case <-q.progress:
			timer.Reset(quiet)
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// soakPace paces the publishers, so that they are still publishing throughout the disturbance.
// The first quarter of the batches is sent before the disturbance starts. The last tenth is sent
// at a quarter of the rate, in case the disturbance lasts longer than expected.
type soakPace struct {
	batches int
	every   time.Duration
	begun   chan struct{} // closed when the disturbance should start
	freed   chan struct{} // closed when the disturbance is over
	once    sync.Once

	mu    sync.Mutex
	taken int
	next  time.Time
}

// paceLeadTime is how much longer than the disturbance the publishing lasts. It allows for the
// batches that are sent before the disturbance starts.
const paceLeadTime = time.Second

func newSoakPace(batches int, lasts time.Duration) *soakPace {
	return &soakPace{batches: batches, every: (lasts + paceLeadTime) / time.Duration(max(1, batches)),
		begun: make(chan struct{}), freed: make(chan struct{})}
}

// stopPacing ends the pacing, so that the remaining batches are sent at full speed.
func (p *soakPace) stopPacing() { p.once.Do(func() { close(p.freed) }) }

// wait blocks until the next batch is due. It returns false if ctx ends first.
func (p *soakPace) wait(ctx context.Context) bool {
	p.mu.Lock()
	p.taken++
	if p.taken == p.batches/4+1 {
		close(p.begun)
	}
	every := p.every
	if p.taken > p.batches*9/10 {
		every *= 4
	}
	now := time.Now()
	at := p.next
	if at.Before(now) {
		at = now
	}
	p.next = at.Add(every)
	p.mu.Unlock()
	t := time.NewTimer(time.Until(at))
	defer t.Stop()
	select {
	case <-t.C:
	case <-p.freed:
	case <-ctx.Done():
		return false
	}
	return true
}
