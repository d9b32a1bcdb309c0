package sqs

import (
	"encoding/base64"
	"encoding/json"
	"time"

	"github.com/onceline/onceline/localstack/clock"
)

// moveTask is a message move task (StartMessageMoveTask), which redrives the
// messages of a dead-letter queue (SQS-F-37, SQS-F-62). The server's lock
// guards it, and must be held to call its methods.
type moveTask struct {
	id          string
	source      *queue
	destination string // the destination's ARN; "" returns each message to its source queue
	rate        int    // messages per second; 0 means no limit
	status      string
	failed      string
	started     int64
	moved       int
	toMove      int
	timer       *clock.Timer
	last        uint64 // the uid of the newest message when the task started; later messages are not moved
}

const (
	taskRunning    = "RUNNING"
	taskCompleted  = "COMPLETED"
	taskCancelled  = "CANCELLED"
	taskFailed     = "FAILED"
	maxTasksListed = 10
)

type taskHandle struct {
	Task   string `json:"taskId"`
	Source string `json:"sourceArn"`
}

func (t *moveTask) handle() string {
	b, _ := json.Marshal(taskHandle{t.id, t.source.arn}) // can't fail, because both fields are strings
	return base64.StdEncoding.EncodeToString(b)
}

func (t *moveTask) stop() {
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

func (s *Server) startTaskLocked(r *request) (*moveTask, *apiError) {
	if !r.source.set {
		return nil, missingParameter("SourceArn")
	}
	q := s.queueByARNLocked(r.source.s)
	if q == nil {
		return nil, noResource("The resource that you specified for the SourceArn parameter doesn't exist.")
	}
	isDLQ := false
	for _, o := range s.queues {
		isDLQ = isDLQ || o.target == q.arn
	}
	switch {
	case !isDLQ:
		return nil, invalid("Source queue must be configured as a Dead Letter Queue.")
	case r.destination.set && s.queueByARNLocked(r.destination.s) == nil:
		return nil, noResource("The resource that you specified for the DestinationArn parameter doesn't exist.")
	case r.destination.set && s.queueByARNLocked(r.destination.s).fifo != q.fifo:
		return nil, invalid("Source and destination queues must be of the same type.")
	case r.rate.set && (r.rate.n < 1 || r.rate.n > 500):
		return nil, invalidValue(itoa(r.rate.n), "MaxNumberOfMessagesPerSecond", "Must be between 1 and 500, if provided.")
	case q.task != nil && q.task.status == taskRunning:
		return nil, invalid("There is already a task running. Only one active task is allowed for a source queue arn at a given time.")
	}
	now := s.now()
	q.applyTimeouts(now)
	var id [36]byte
	uuid(&id)
	t := &moveTask{id: string(id[:]), source: q, destination: r.destination.s, rate: r.rate.n, status: taskRunning, started: now, toMove: q.visibleCount(), last: q.uids}
	if q.task != nil {
		q.past = append(q.past, q.task)
		if len(q.past) >= maxTasksListed {
			q.past = q.past[1:]
		}
	}
	q.task = t
	s.advanceTaskLocked(t)
	return t, nil
}

// advanceTaskLocked moves as many of the task's messages as its rate allows. If
// more remain, it schedules itself to run again in a second.
func (s *Server) advanceTaskLocked(t *moveTask) {
	now := s.now()
	q := t.source
	q.applyTimeouts(now)
	n := 0
	var next *message
	for m := q.first; m != nil && m.uid <= t.last; m = next {
		next = m.next
		if m.state != ready {
			continue
		}
		if t.rate > 0 && n == t.rate {
			t.timer = s.clock.AfterFunc(time.Second, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				if t.status == taskRunning && !q.deleted {
					s.advanceTaskLocked(t)
				}
			})
			q.notifyWaiters(now)
			return
		}
		if !s.redriveLocked(t, m, now) {
			t.status = taskFailed
			q.notifyWaiters(now)
			return
		}
		n++
		t.moved++
	}
	t.status = taskCompleted
	q.notifyWaiters(now)
}

// redriveLocked moves one message to its destination, where it counts as a new
// message (SQS-F-37). If there is no such queue, it sets t.failed and returns
// false.
func (s *Server) redriveLocked(t *moveTask, m *message, now int64) bool {
	arn := t.destination
	if arn == "" {
		arn = m.source
	}
	to := s.queueByARNLocked(arn)
	switch {
	case arn == "":
		t.failed = "CouldNotDetermineMessageSource"
		return false
	case to == nil:
		t.failed = noQueue().code
		return false
	}
	t.source.dropReceived(m, now)
	moved := *m
	var id [36]byte
	uuid(&id)
	moved.id = string(id[:])
	moved.state, moved.heapIndex, moved.receives, moved.count, moved.leaseEnds = ready, -1, 0, 0, 0
	moved.inGroup, moved.gprev, moved.gnext = nil, nil, nil
	moved.source, moved.firstAt, moved.takenAt = "", 0, 0
	moved.sentAt, moved.enqueuedAt, moved.visibleAt = now, now, now
	to.applyTimeouts(now)
	to.add(&moved, now)
	to.notifyWaiters(now)
	return true
}

func (s *Server) cancelTaskLocked(r *request) (*moveTask, *apiError) {
	if !r.task.set {
		return nil, missingParameter("TaskHandle")
	}
	var h taskHandle
	raw, err := base64.StdEncoding.DecodeString(r.task.s)
	if err != nil || json.Unmarshal(raw, &h) != nil || h.Task == "" {
		return nil, invalid("Value for parameter TaskHandle is invalid.")
	}
	q := s.queueByARNLocked(h.Source)
	if q == nil {
		return nil, noResource("The resource that you specified for the SourceArn parameter doesn't exist.")
	}
	if q.task == nil || q.task.id != h.Task {
		for _, t := range q.past {
			if t.id == h.Task {
				return nil, notRunning()
			}
		}
		return nil, noResource("Task does not exist.")
	}
	if q.task.status != taskRunning {
		return nil, notRunning()
	}
	q.task.stop()
	q.task.status = taskCancelled
	return q.task, nil
}

func notRunning() *apiError { return invalid("Only active tasks can be cancelled.") }

// listTasksLocked returns the latest tasks of a queue, the newest first.
func (s *Server) listTasksLocked(r *request) ([]*moveTask, *apiError) {
	if !r.source.set {
		return nil, missingParameter("SourceArn")
	}
	q := s.queueByARNLocked(r.source.s)
	if q == nil {
		return nil, noResource("The resource that you specified for the SourceArn parameter doesn't exist.")
	}
	limit := 1
	if r.maxResults.set {
		if limit = r.maxResults.n; limit < 1 || limit > maxTasksListed {
			return nil, invalidValue(itoa(limit), "MaxResults", "Must be between 1 and 10, if provided.")
		}
	}
	var out []*moveTask
	if q.task != nil {
		out = append(out, q.task)
	}
	for i := len(q.past) - 1; i >= 0; i-- {
		out = append(out, q.past[i])
	}
	return out[:min(limit, len(out))], nil
}
