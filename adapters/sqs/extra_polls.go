package sqs

import (
	"context"
	"time"

	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/messaging/slowlink"
)

// firstExtraPolls is how many extra polls a direct Receive sends until it has found a backlog. It is
// low, because SQS also bills polls that return nothing.
const firstExtraPolls = 8

// newExtraLimit returns the limit on the messages that the extra polls of one Receive request.
func newExtraLimit() *slowlink.Limit { return slowlink.StartAt(firstExtraPolls * batchSize) }

// pollForMore sends concurrent polls without a wait time, for the messages beyond the first ten. If
// every poll quickly returns messages, the next call may send more polls.
func (r *receiver) pollForMore(ctx context.Context, most int, out *driver.Batch) {
	if r.q.wait > 0 {
		return // the SDK can't request a poll without a wait time from such a queue
	}
	began, before := time.Now(), out.Len()
	hasBacklog := true
	for _, p := range r.startExtraPolls(ctx, r.extraLimit.Cap(most-before)) {
		if !r.collectExtraPoll(ctx, p, most, out) {
			hasBacklog = false
		}
	}

	if hasBacklog {
		r.extraLimit.Release(0, out.Len()-before, time.Since(began), slowlink.PollTimeout(r.q.Lease))
	} else {
		r.extraLimit = newExtraLimit()
	}
}

// startExtraPolls starts polls for up to n messages in total.
func (r *receiver) startExtraPolls(ctx context.Context, n int) []*poll {
	limit := min((n+batchSize-1)/batchSize, r.c.opts.parallel())
	polls := make([]*poll, 0, limit)
	for len(polls) < limit && r.pacers.polls.Delay() < shortPause && r.awaitPollTurn(ctx) {
		size := r.linkLimit.ReserveExtra(min(n, batchSize))
		if size == 0 {
			break
		}
		attempt := ""
		if r.q.FIFO {
			attempt = r.attempts.next()
		}
		p := r.newPoll(size, 0, attempt)
		polls = append(polls, p)
		r.polls.Go(func() { r.run(p) })
		n -= size
	}
	return polls
}

// collectExtraPoll waits for p, and adds its messages to out. It reports whether p returned any.
func (r *receiver) collectExtraPoll(ctx context.Context, p *poll, most int, out *driver.Batch) bool {
	select {
	case <-p.done:
	case <-ctx.Done():
		if r.leave(p) {
			return false
		}
	case <-r.closing:
		if r.leave(p) {
			return false
		}
	}
	<-p.done

	if p.err != nil {
		if err := r.handlePollError(p); err != nil {
			r.deferError(err)
		}
		return false
	}
	r.collect(p, most, out)
	return len(p.out) > 0
}
