package nats

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/sleep"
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
	left  []*receiver    // whose pulls the last direct Receive may have left open
}

func newPartitioned(first *receiver, n int) *partitioned {
	p := &partitioned{receiver: first, idle: make(chan *receiver, n)}
	p.heard.Store(time.Now().UnixNano())
	for i := range n {
		r := first
		if i > 0 {
			r = first.c.newReceiver(first.Monitor, first.stream, partitionConsumer(first.consumer, i), first.stated)
			r.rtt, r.source = first.rtt, first.source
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
	r := <-p.idle
	defer func() { p.idle <- r }()
	r.turn = maxExpiry
	if waiting := len(p.idle); waiting > 0 {
		r.turn = p.sweep() * time.Duration(len(p.all)-waiting) / time.Duration(len(p.all))
	}
	return p.collect(lingering, r, out)
}

// sweep returns the time in which to visit all partitions: the more recently a message has
// arrived, the shorter.
func (p *partitioned) sweep() time.Duration {
	return min(max(time.Since(time.Unix(0, p.heard.Load())), minSweep), maxExpiry)
}

// collect finishes the pull of r, or makes one.
func (p *partitioned) collect(ctx context.Context, r *receiver, out *driver.Batch) error {
	before := out.Len()
	err := r.Receive(ctx, 1, out)
	if out.Len() > before {
		p.heard.Store(time.Now().UnixNano())
	}
	return err
}

// Receive polls up to most partitions at a time, in turn, until some have a message. It
// can't wait on all of them, because more than most messages might arrive.
func (p *partitioned) Receive(ctx context.Context, most int, out *driver.Batch) error {
	for len(p.left) > 0 && out.Len() < most {
		if r := p.left[0]; r.resumePull() {
			if err := p.collect(ctx, r, out); err != nil {
				return err
			}
		}
		p.left = p.left[1:]
	}
	for empty := 0; out.Len() == 0; empty += most {
		if empty >= len(p.all) {
			empty = 0
			sleep.Until(ctx, p.sweep(), p.closing)
		}
		if err := p.poll(ctx, min(most, len(p.all)), out); err != nil && out.Len() == 0 {
			return err // one that lasts comes again when no partition has a message
		}
	}
	return nil
}

// poll sends a pull that doesn't wait to each of the next n partitions, and collects the replies.
func (p *partitioned) poll(ctx context.Context, n int, out *driver.Batch) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	round := make([]*receiver, n)
	for i := range round {
		r := <-p.idle
		p.idle <- r
		round[i], r.turn = r, time.Millisecond
		r.startPull(ctx)
	}
	for _, r := range round {
		err = cmp.Or(err, p.collect(ctx, r, out))
	}
	if ctx.Err() != nil {
		p.left = round
	}
	return err
}

// startPull sends a pull for one message, which a Receive must collect next. That Receive
// also deals with any failure.
func (r *receiver) startPull(ctx context.Context) {
	if !r.enter() {
		return
	}
	defer r.leaveReceive()
	if r.c.link.Load() != r.link { // looking the consumer up would hold up the other pulls
		return
	}
	if p, err := r.ready(ctx, 1); err == nil && !p.open() {
		_ = r.ask(ctx, p, r.settings.Load(), 1, true)
	}
}

// resumePull reports whether a pull is still open, which a Receive must then collect next.
func (r *receiver) resumePull() bool {
	if !r.enter() {
		return false
	}
	defer r.leaveReceive()
	return r.pull != nil && r.pull.open()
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
