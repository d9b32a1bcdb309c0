package pubsub

import (
	"container/heap"
	"time"
)

// alarm is the time at which a lease or a retry backoff ends. mark holds the
// item's lease number or attempt count when the alarm was set, so that an
// obsolete alarm can be recognised.
type alarm struct {
	at   time.Time
	it   *item
	mark uint64
}

// isCurrent reports whether the item is still in the lease or backoff for which
// the alarm was set.
func (a alarm) isCurrent() bool {
	return a.it.state == held && a.mark == a.it.lease || a.it.state == inBackoff && a.mark == uint64(a.it.attempts)
}

// alarms is a min-heap of alarms, ordered by time.
type alarms []alarm

func (h alarms) Len() int           { return len(h) }
func (h alarms) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h alarms) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *alarms) Push(x any)        { *h = append(*h, x.(alarm)) }
func (h *alarms) Pop() any {
	old := *h
	a := old[len(old)-1]
	old[len(old)-1] = alarm{}
	*h = old[:len(old)-1]
	return a
}

// addAlarm adds an alarm. It occasionally drops obsolete alarms, such as those of
// acked messages.
func (q *subscription) addAlarm(a alarm) {
	if len(q.due) > 1024 && len(q.due) > 4*q.open {
		live := q.due[:0]
		for _, a := range q.due {
			if a.isCurrent() {
				live = append(live, a)
			}
		}
		clear(q.due[len(live):])
		q.due = live
		heap.Init(&q.due)
	}
	heap.Push(&q.due, a)
}

// armTimer sets the timer for the earliest alarm.
func (q *subscription) armTimer() {
	if len(q.due) == 0 {
		return
	}
	at := q.due[0].at
	if q.timer != nil && !q.ringAt.After(at) {
		return // the timer fires earlier and is armed again then
	}
	if q.timer != nil {
		q.timer.Stop()
	}
	q.ringAt = at
	q.timer = q.server.clock.AfterFunc(at.Sub(q.server.clock.Now()), q.fireAlarms)
}

// fireAlarms ends the leases and backoffs that are due.
func (q *subscription) fireAlarms() {
	q.server.mu.Lock()
	defer q.server.mu.Unlock()
	q.timer = nil
	now := q.server.clock.Now()
	for len(q.due) > 0 && !q.due[0].at.After(now) {
		a := heap.Pop(&q.due).(alarm)
		it := a.it
		switch {
		case !a.isCurrent() || it.deadline.After(now):
		case it.state == held:
			q.failDelivery(it, false)
		default:
			it.state = ready
			if it.lane == nil {
				q.enqueue(it)
			} else {
				it.lane.activate()
			}
			q.wakeWaiter()
		}
	}
	if !q.gone {
		q.armTimer()
	}
}
