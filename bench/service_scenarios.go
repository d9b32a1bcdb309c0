package main

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/onceline/onceline/internal/sleep"
)

// rateOf runs work with the network delays, and returns how fast count rises meanwhile. It also
// sets t.roundTrips.
func (t *serviceTrial) rateOf(count *atomic.Int64, work func() error) (float64, error) {
	runtime.GC()
	if err := t.setDelays(true); err != nil {
		return 0, err
	}
	began := time.Now()
	first := count.Load()
	before := t.database.roundTrips

	err := work()
	took := time.Since(began)
	events := float64(count.Load() - first)
	err = errors.Join(err, t.setDelays(false))
	if err == nil && events == 0 {
		err = errors.New("too few events to time; raise -messages")
	}

	t.roundTrips = float64(t.database.roundTrips-before) / events
	return events / took.Seconds(), err
}

func (t *serviceTrial) timePublishing(ctx context.Context) (rate float64, err error) {
	err = t.while(ctx, writing, func(ctx context.Context, in *instance) (err error) {
		if err := t.write(ctx, in, time.Minute, min(t.count(200), 200), len(t.appliedAt)); err != nil {
			return err
		}
		rate, err = t.rateOf(&t.published, func() error { return t.write(ctx, in, t.limit, t.count(3000), len(t.appliedAt)) })
		return err
	})
	if err != nil {
		return 0, err
	}
	return rate, t.while(ctx, handling, func(context.Context, *instance) error { return nil })
}

func (t *serviceTrial) lead() int { return min(50*t.keys, maxLead) }

// warmUp opens the connections, and prepares the statements on most of them.
func (t *serviceTrial) warmUp(ctx context.Context, in *instance) error {
	if err := in.publish(ctx, t.nextOrders(1)); err != nil {
		return err
	}
	if err := t.awaitEffects(ctx); err != nil {
		return err
	}
	if err := t.write(ctx, in, 10*time.Second, min(t.count(maxLead), t.lead())*max(in.replicas, 1), t.lead()); err != nil {
		return err
	}
	return t.awaitEffects(ctx)
}

func (t *serviceTrial) timePath(ctx context.Context) (rate float64, err error) {
	err = t.while(ctx, handling, func(ctx context.Context, in *instance) (err error) {
		if err := t.warmUp(ctx, in); err != nil {
			return err
		}
		rate, err = t.rateOf(&t.applied, func() error {
			if err := t.write(ctx, in, t.limit, t.count(maxSteadyEvents), t.lead()); err != nil {
				return err
			}
			return t.awaitEffects(ctx)
		})
		return err
	})
	return rate, err
}

// timeLatency returns the median time from the return of a commit to the end of its handler.
func (t *serviceTrial) timeLatency(ctx context.Context) (float64, error) {
	committed := make([]time.Time, min(max(int(t.limit.Seconds()*float64(t.rate)), 1), maxSteadyEvents))
	first := 0
	err := t.while(ctx, handling, func(ctx context.Context, in *instance) error {
		if err := t.warmUp(ctx, in); err != nil {
			return err
		}
		first = int(t.published.Load())
		_, err := t.rateOf(&t.applied, func() error {
			if err := t.writePaced(ctx, in, committed); err != nil {
				return err
			}
			return t.awaitEffects(ctx)
		})
		return err
	})
	return t.medianLatency(first, committed), err
}

// medianLatency returns milliseconds. committed has the commit times of the events from number first
// on. An unfinished event counts with its wait so far.
func (t *serviceTrial) medianLatency(first int, committed []time.Time) float64 {
	now := time.Now().UnixNano()
	millis := make([]float64, len(committed))
	for i, at := range committed {
		millis[i] = time.Unix(0, cmp.Or(t.appliedAt[first+i].Load(), now)).Sub(at).Seconds() * 1000
	}
	return median(millis)
}

// countIdleTrips returns the round trips to the database per second and replica.
func (t *serviceTrial) countIdleTrips(ctx context.Context) (perSecond float64, err error) {
	const settleTime = 11 * time.Second // the replicas learn of each other from their heartbeats
	err = t.while(ctx, handling, func(ctx context.Context, in *instance) error {
		replicas := max(in.replicas, 1)
		if err := errors.Join(t.write(ctx, in, time.Minute, replicas, maxLead), t.awaitEffects(ctx)); err != nil {
			return err
		}
		sleep.For(ctx, settleTime)
		if err := t.setDelays(true); err != nil {
			return err
		}

		before := t.database.roundTrips
		period := 5 * t.limit
		sleep.For(ctx, period)
		err := t.setDelays(false)
		perSecond = float64(t.database.roundTrips-before) / period.Seconds() / float64(replicas)
		return err
	})
	return perSecond, err
}

// writePaced commits events at the load's rate, and stores the time of each commit.
func (t *serviceTrial) writePaced(ctx context.Context, in *instance, committed []time.Time) error {
	var writers errgroup.Group
	began := time.Now()
	for i := 0; i < len(committed) && ctx.Err() == nil; i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(t.rate))))
		orders := t.nextOrders(1)
		writers.Go(func() error {
			err := in.publish(ctx, orders)
			committed[i] = time.Now()
			return err
		})
	}
	return writers.Wait()
}

// fill publishes the backlog, and waits until the relay has sent it.
func (t *serviceTrial) fill(ctx context.Context, in *instance) error {
	for left := t.backlog; left > 0; left -= 80 {
		if err := in.publish(ctx, t.nextOrders(min(left, 80))); err != nil {
			return err
		}
	}
	return t.awaitCount(ctx, t.contender.unsent, func(n int) bool { return n == 0 })
}

func (t *serviceTrial) timeBacklog(ctx context.Context) (rate float64, err error) {
	if err := errors.Join(t.while(ctx, relaying, t.fill), t.setDelays(true)); err != nil {
		return 0, err
	}
	err = t.while(ctx, handling, func(ctx context.Context, _ *instance) (err error) {
		rate, err = t.drainRate(ctx)
		return err
	})
	return rate, err
}

func (t *serviceTrial) timeRetries(ctx context.Context) (rate float64, err error) {
	t.failing.Store(true)
	err = t.while(ctx, handling, func(ctx context.Context, in *instance) (err error) {
		if err := t.fill(ctx, in); err != nil {
			return err
		}
		if err := t.awaitCount(ctx, t.contender.stored, func(n int) bool { return n >= t.backlog }); err != nil {
			return err
		}

		t.failing.Store(false)
		if err := errors.Join(t.setDelays(true), t.exec(ctx, t.sql.analyze+t.contender.retryTable, t.contender.makeDue)); err != nil {
			return err
		}
		rate, err = t.drainRate(ctx)
		return err
	})
	return rate, err
}

// drainRate leaves out the start and the end of the backlog, when not all workers are busy.
func (t *serviceTrial) drainRate(ctx context.Context) (float64, error) {
	if err := t.await(ctx, 2*time.Millisecond, func() bool { return int(t.applied.Load()) >= t.backlog/6 }); err != nil {
		return 0, err
	}
	return t.rateOf(&t.applied, func() error {
		began := time.Now()
		least := int(t.applied.Load()) + 4*t.peerWorkers() // workers tend to finish in waves
		return t.await(ctx, 2*time.Millisecond, func() bool {
			n := int(t.applied.Load())
			return n >= t.backlog*9/10 || n >= least && time.Since(began) > t.limit
		})
	})
}
