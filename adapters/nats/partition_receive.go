package nats

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker/driver"
)

// minSweep is the least time in which a receiver that can't pull from all partitions at
// once visits them in turn.
const minSweep = 20 * time.Millisecond

// partitioned receives from an ordered subscription with partitions. It has a receiver for
// each. The first one also settles for the others, because a settle goes to the delivery's
// own reply subject.
type partitioned struct {
	*receiver
	all   []*receiver
	idle  chan *receiver // those without a pull, the longest idle first
	heard atomic.Int64   // Unix nanoseconds: when a message last arrived
}

func newPartitioned(first *receiver, n int) *partitioned {
	p := &partitioned{receiver: first, idle: make(chan *receiver, n)}
	p.heard.Store(time.Now().UnixNano())
	for i := range n {
		r := first
		if i > 0 {
			r = first.c.newReceiver(first.Monitor, first.stream, partitionConsumer(first.consumer, i), first.stated)
			r.rtt = first.rtt
			r.settings.Store(first.settings.Load())
			r.watchDenials()
		}
		p.all = append(p.all, r)
		p.idle <- r
	}
	return p
}

// PullLimits implements driver.PullingReceiver.
func (p *partitioned) PullLimits() driver.PullLimits {
	return driver.PullLimits{Batch: 1, Requests: len(p.all), Idle: len(p.all)}
}

// Pull implements driver.PullingReceiver. It waits for the end of its pull even if ctx ends.
// A pull that was left open would catch and release a nacked message, and use up an attempt.
func (p *partitioned) Pull(ctx context.Context, _ int, out *driver.Batch) error {
	lingering, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(maxExpiry+min(2*p.rtt, maxMargin), cancel) })()
	return p.pullNext(lingering, out)
}

// Receive visits one partition after the other, until one has a message.
func (p *partitioned) Receive(ctx context.Context, _ int, out *driver.Batch) error {
	for out.Len() == 0 {
		if err := p.pullNext(ctx, out); err != nil {
			for range len(p.all) - 1 { // its pull may be open, so the next call begins there
				p.idle <- <-p.idle
			}
			return err
		}
	}
	return nil
}

// pullNext makes one pull. While other partitions wait for their turn it is short, and the
// shorter the more recently a message has arrived.
func (p *partitioned) pullNext(ctx context.Context, out *driver.Batch) error {
	r := <-p.idle
	defer func() { p.idle <- r }()
	r.turn = maxExpiry
	if waiting := len(p.idle); waiting > 0 {
		sweep := min(max(time.Since(time.Unix(0, p.heard.Load())), minSweep), maxExpiry)
		r.turn = sweep * time.Duration(len(p.all)-waiting) / time.Duration(len(p.all))
	}
	err := r.Receive(ctx, 1, out)
	if out.Len() > 0 {
		p.heard.Store(time.Now().UnixNano())
	}
	return err
}

// Close closes the first receiver before the others, because it waits for the settles of all.
func (p *partitioned) Close(ctx context.Context) error {
	errs := make([]error, len(p.all))
	errs[0] = p.receiver.Close(ctx)
	var closing sync.WaitGroup
	for i, r := range p.all[1:] {
		closing.Go(func() { errs[i+1] = r.Close(ctx) })
	}
	closing.Wait()
	return errors.Join(errs...)
}
