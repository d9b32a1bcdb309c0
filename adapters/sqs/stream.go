package sqs

import (
	"cmp"
	"context"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// PullLimits implements driver.PullingReceiver. Concurrent polls keep a FIFO queue's order,
// because SQS returns no messages of a group while others of that group are in flight.
func (r *receiver) PullLimits() driver.PullLimits {
	return driver.PullLimits{Batch: batchSize, Requests: r.c.opts.parallel()}
}

// Pull implements driver.PullingReceiver. One of the concurrent calls acts as Receive: it
// retries failures and keeps polling an idle queue. Each other call makes a single short
// poll.
func (r *receiver) Pull(ctx context.Context, most int, out *driver.Batch) error {
	select {
	case r.receiving <- struct{}{}:
		return r.receive(ctx, most, batchSize, out)
	default:
	}
	if !r.awaitPollTurn(ctx) {
		return cmp.Or(context.Cause(ctx), broker.Errorf(broker.ErrClosed, nil, "receive from %s", r.q.Name))
	}
	return r.pollExtra(ctx, most, out)
}

// pollExtra makes one poll of at most a second, and always waits for its end. If such polls
// were left running, each could receive and release a nacked message, which would use up its
// delivery attempts.
func (r *receiver) pollExtra(ctx context.Context, most int, out *driver.Batch) error {
	if err := r.beginReceive(); err != nil {
		return err
	}
	if !r.enter() {
		return broker.Errorf(broker.ErrClosed, nil, "receive from %s", r.q.Name)
	}
	defer r.calls.Done()

	most = r.linkLimit.ReserveExtra(min(most, batchSize))
	if most == 0 {
		return r.pause(ctx, longPause) // the driver may call again at once
	}
	p := r.prepare(most, r.waitFor(0))
	r.run(p)
	if p.err != nil {
		return r.handlePollError(p)
	}
	r.collect(p, batchSize, out)
	return nil
}
