package conformance_test

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/internal/sleep"
)

func TestDefaultLeaseExcludesASlowReceive(t *testing.T) {
	slowReceives(1, 1, 5*time.Second).want(t, boundary.DeliverLeaseDefault, boundary.HalfMinute)
	slowReceives(1, 100, 5*time.Second).want(t, boundary.DeliverLeaseDefault, "")
}

func TestDefaultLeaseWithAnAdvancedClock(t *testing.T) {
	for _, c := range []struct {
		name           string
		lease, delay   time.Duration
		declared, want boundary.Answer
	}{
		{"correct", 30 * time.Second, 0, boundary.HalfMinute, boundary.HalfMinute},
		{"correct, slow receiver", 30 * time.Second, time.Second, boundary.HalfMinute, boundary.HalfMinute},
		{"shorter, slow receiver", 20 * time.Second, 300 * time.Millisecond, boundary.HalfMinute, boundary.Other},
		{"shorter, very slow receiver", 24 * time.Second, 4 * time.Second, boundary.HalfMinute, ""},
		{"longer", 20 * time.Second, 0, boundary.TenSeconds, boundary.Other},
		{"next known default", 30 * time.Second, 0, boundary.TenSeconds, boundary.HalfMinute},
	} {
		q := slowReceives(1, math.MaxInt32, c.delay)
		q.manualClock, q.clockRuns, q.declared = true, true, c.declared
		q.ensure = func(e *broker.Entity) error {
			e.Lease = c.lease
			return nil
		}
		t.Run(c.name, func(t *testing.T) { q.want(t, boundary.DeliverLeaseDefault, c.want) })
	}
}

func TestSlowReceiverDoesNotHideALeaseThatRunsInABuffer(t *testing.T) {
	const lease = 30 * time.Second
	for delay, want := range map[time.Duration]boundary.Answer{
		0: boundary.FromHandOver, 300 * time.Millisecond: boundary.FromHandOver, 10 * time.Second: "",
	} {
		q := quirks{manualClock: true, lease: lease, patience: 200 * time.Millisecond}
		var buffer []broker.Delivery
		q.receive = func(ctx context.Context, r broker.Receiver, n int) ([]broker.Delivery, error) {
			if ds := buffer; len(ds) > 0 {
				buffer, ds[0].Lease = nil, ds[0].Lease.Add(lease/2) // counted from now
				return ds, nil
			}
			if !sleep.For(ctx, delay) {
				return nil, ctx.Err()
			}
			ds, err := r.Receive(ctx, n+1)
			if len(ds) > n {
				ds, buffer = ds[:n], ds[n:]
			}
			return ds, err
		}
		t.Run(delay.String(), func(t *testing.T) { q.want(t, boundary.DeliverLeaseClock, want) })
	}
}

func TestLeaseProbesAllowForASlowReceiver(t *testing.T) {
	const lease = 30 * time.Second
	for _, c := range []struct {
		name               string
		claim              boundary.Claim
		options            []memory.Option
		shorter            time.Duration // the broker's lease is this much shorter than requested
		received, extended time.Duration // added to the deadlines that Receive and Extend report
		want               boundary.Answer
	}{
		{name: "correct lease", claim: boundary.DeliverLeaseAccuracy, want: boundary.Exact},
		{name: "overstated lease", claim: boundary.DeliverLeaseAccuracy, received: 10 * time.Second, want: boundary.Overstated},
		{name: "short lease", claim: boundary.DeliverLeaseAccuracy, shorter: 10 * time.Second, received: 10 * time.Second, want: boundary.Overstated},
		{name: "correct extension", claim: boundary.DeliverLeaseExtend, want: boundary.Honoured},
		{name: "ignored extension", claim: boundary.DeliverLeaseExtend, options: []memory.Option{memory.WithoutExtend()}, want: boundary.Ignored},
		{name: "overstated extension", claim: boundary.DeliverLeaseExtend, extended: 10 * time.Second, want: boundary.Overstated},
		{name: "no expiry", claim: boundary.DeliverLeaseExtend, options: []memory.Option{memory.WithoutLeaseExpiry()}, want: boundary.Never},
	} {
		for _, delay := range []time.Duration{0, 300 * time.Millisecond, 3 * time.Second, 10 * time.Second} {
			q := quirks{manualClock: true, lease: lease, patience: 200 * time.Millisecond}
			q.ensure = func(e *broker.Entity) error {
				e.Lease -= c.shorter
				return nil
			}
			q.receive = func(ctx context.Context, r broker.Receiver, n int) ([]broker.Delivery, error) {
				if !sleep.For(ctx, delay) {
					return nil, ctx.Err()
				}
				ds, err := r.Receive(ctx, n)
				for i := range ds {
					ds[i].Lease = ds[i].Lease.Add(c.received)
				}
				return ds, err
			}
			q.settle = func(ctx context.Context, r broker.Receiver, ss []broker.Settlement) error {
				err := r.Settle(ctx, ss)
				if ss[0].Action == broker.Extend {
					ss[0].Outcome.Lease = ss[0].Outcome.Lease.Add(c.extended)
				}
				return err
			}

			want := c.want
			if delay > lease/4 && want != boundary.Never { // too slow to see an early redelivery
				want = ""
			}
			t.Run(c.name+"/"+delay.String(), func(t *testing.T) { q.want(t, c.claim, want, c.options...) })
		}
	}
}
