package conformance_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/report"
)

func restartNothing(context.Context) error { return nil }

// undoSettle returns an adapter whose nth Settle call takes the given time. That call confirms its
// first settlement, but releases the message.
func undoSettle(n int, takes time.Duration) quirks {
	calls := 0
	return quirks{restart: restartNothing, settle: func(ctx context.Context, r broker.Receiver, ss []broker.Settlement) error {
		calls++
		if calls != n {
			return r.Settle(ctx, ss)
		}
		ss[0].Action = broker.Nack
		defer time.Sleep(takes)
		return r.Settle(ctx, ss)
	}}
}

func TestRedeliveryCountsInEveryStepAfterAConfirmedAck(t *testing.T) {
	const lastBeforeTheWait = 8
	for repeatAt := 2; repeatAt <= lastBeforeTheWait; repeatAt++ {
		var ids []string
		q := quirks{restart: restartNothing, receive: func(ctx context.Context, r broker.Receiver, n int) ([]broker.Delivery, error) {
			ds, err := r.Receive(ctx, n)
			for i := range ds {
				ids = append(ids, ds[i].ID)
				if len(ids) == repeatAt {
					ds[i].ID = ids[0]
				}
			}
			return ds, err
		}}

		if f := q.test(t, boundary.SettleFinal); f.Observed != string(boundary.Redelivered) {
			t.Errorf("delivery %d repeats the first, but the answer is %q: %s", repeatAt, f.Observed, f.Reason)
		}
	}
}

func TestRedeliveryNamesTheAckThatDidNotHold(t *testing.T) {
	for ack, call := range map[string]int{"alone": 1, "in a batch": 2, "at its second delivery": 4, "after an Extend": 6} {
		f := undoSettle(call, 0).test(t, boundary.DeliverRedeliverAfterAck)
		if f.Observed != string(boundary.Redelivered) || !strings.Contains(f.Reason, "acked "+ack) {
			t.Errorf("acked %s: the answer is %q: %s", ack, f.Observed, f.Reason)
		}
	}
}

func TestRedeliveryAfterAConfirmedAckCountsIfTheProbeFailsLater(t *testing.T) {
	q, seen := undoSettle(1, 0), false
	q.receive = func(ctx context.Context, r broker.Receiver, n int) ([]broker.Delivery, error) {
		if seen {
			return nil, errors.New("the receiver has failed")
		}
		ds, err := r.Receive(ctx, n)
		for _, d := range ds {
			seen = seen || d.Attempt.Number > 1
		}
		return ds, err
	}
	q.want(t, boundary.SettleFinal, boundary.Redelivered)
}

func TestRedeliveryAfterALateSettleIsNoAnswer(t *testing.T) {
	const late = 2 * time.Second
	lateNack := undoSettle(4, 0) // the ack that follows the nack
	settle := lateNack.settle
	lateNack.settle = func(ctx context.Context, r broker.Receiver, ss []broker.Settlement) error {
		if ss[0].Action == broker.Nack {
			defer time.Sleep(late)
		}
		return settle(ctx, r, ss)
	}

	for name, f := range map[string]report.Finding{
		"a single ack":    undoSettle(1, late).test(t, boundary.SettleFinal),
		"a batch of acks": undoSettle(2, late).test(t, boundary.DeliverRedeliverAfterAck),
		"a nack":          lateNack.test(t, boundary.DeliverRedeliverAfterAck),
	} {
		if f.Verdict != report.Failed || !strings.Contains(f.Reason, "its lease had ended") {
			t.Errorf("%s: %s with the answer %q: %s", name, f.Verdict, f.Observed, f.Reason)
		}
	}
}

// dropAck returns an adapter that behaves as if the confirmed ack of a message was never sent. It
// redelivers the message when its lease ends, even if the receiver has closed.
func dropAck(id string) quirks {
	var dropped *broker.Delivery
	redelivered := false
	return quirks{
		restart: restartNothing,
		settle: func(ctx context.Context, r broker.Receiver, ss []broker.Settlement) error {
			if d := *ss[0].Delivery; d.ID == id && dropped == nil {
				dropped = &d
			}
			return r.Settle(ctx, ss)
		},
		receive: func(ctx context.Context, r broker.Receiver, n int) ([]broker.Delivery, error) {
			if dropped == nil || redelivered || time.Now().Before(dropped.Lease) {
				return r.Receive(ctx, n)
			}
			redelivered = true
			return []broker.Delivery{*dropped}, nil
		},
	}
}

func TestDroppedAckBeforeADisconnectOrRestartIsFound(t *testing.T) {
	for id, want := range map[string]string{"m9": "before its connection ended, after a reconnect", "m11": "before the broker was restarted"} {
		q := dropAck(id)
		q.lease = 30 * time.Second // longer than a drain
		if f := q.test(t, boundary.DeliverRedeliverAfterAck); f.Observed != string(boundary.Redelivered) || !strings.Contains(f.Reason, want) {
			t.Errorf("%s: the answer is %q: %s", id, f.Observed, f.Reason)
		}
	}
}

func TestRedeliveryCountsIfItsOwnAckFails(t *testing.T) {
	q := dropAck("m1")
	settle := q.settle
	q.settle = func(ctx context.Context, r broker.Receiver, ss []broker.Settlement) error {
		if time.Now().After(ss[0].Delivery.Lease) {
			ss[0].Outcome = broker.Outcome{State: broker.LeaseLost, Err: broker.ErrLeaseLost}
			return broker.ErrLeaseLost
		}
		return settle(ctx, r, ss)
	}
	q.want(t, boundary.SettleFinal, boundary.Redelivered)
}

func TestFinalAcksAreTestedIfThreeLeasesFitTheTimeout(t *testing.T) {
	quirks{restart: restartNothing, lease: 19 * time.Second, timeout: time.Minute}.want(t, boundary.SettleFinal, boundary.Final)
}
