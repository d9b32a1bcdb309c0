package sqs

import "time"

// waiter is a long poll that is waiting for messages. The server's lock guards
// its fields, and must be held to call its methods.
type waiter struct {
	wake    chan struct{} // has a buffer of one, so that waking never blocks
	woken   bool
	expired bool // WaitTimeSeconds has passed
}

func (w *waiter) signal() {
	if !w.woken {
		w.woken = true
		w.wake <- struct{}{}
	}
}

// addWaiter adds a long poll to the end of the queue's waiters.
func (q *queue) addWaiter() *waiter {
	w := &waiter{wake: make(chan struct{}, 1)}
	q.waiters = append(q.waiters, w)
	return w
}

// clearWoken lets the waiter be woken again. The waiter keeps its position
// among the queue's waiters.
func (w *waiter) clearWoken() { w.woken = false }

// removeWaiter removes a long poll from the queue's waiters. If the poll was
// woken but took no messages, the caller must then call notifyWaiters, so that
// the next poll is woken instead.
func (q *queue) removeWaiter(w *waiter) {
	for i, o := range q.waiters {
		if o == w {
			copy(q.waiters[i:], q.waiters[i+1:])
			q.waiters[len(q.waiters)-1] = nil
			q.waiters = q.waiters[:len(q.waiters)-1]
			break
		}
	}
}

// notifyWaiters must be called after each change to the queue. If a message is
// receivable, it wakes the first sleeping long poll. While any poll waits, it
// also keeps a timer set for the time when the next hidden message becomes
// visible (SQS-F-42).
func (q *queue) notifyWaiters(now int64) {
	if len(q.waiters) == 0 {
		if q.alarm != nil {
			q.alarm.Stop()
			q.alarm = nil
		}
		return
	}
	if q.hasReceivable() {
		for _, w := range q.waiters {
			if !w.woken {
				w.signal()
				break
			}
		}
	}
	next := q.hidden.top()
	switch {
	case next == nil:
		return
	case q.alarm != nil && q.alarmAt <= next.visibleAt:
		return // the timer fires earlier, and is set again then
	case q.alarm != nil:
		q.alarm.Stop()
	}
	q.alarmAt = next.visibleAt
	q.alarm = q.server.clock.AfterFunc(time.Duration(next.visibleAt-now), q.onAlarm)
}

// onAlarm is the callback of the queue's timer. Unlike the other methods of
// queue, it takes the server's lock itself.
func (q *queue) onAlarm() {
	s := q.server
	s.mu.Lock()
	defer s.mu.Unlock()
	q.alarm = nil
	now := s.now()
	q.applyTimeouts(now)
	q.notifyWaiters(now)
}
