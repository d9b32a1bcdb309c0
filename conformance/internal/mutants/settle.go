package mutants

import (
	"context"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// dropAcks reports Confirmed without sending the ack.
func dropAcks(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Settlement.Action == broker.Ack {
			ops[i].Settlement.Outcome.State = broker.Confirmed
			continue
		}
		next.Settle(ctx, ops[i:i+1])
	}
}

// swallowErrors reports Confirmed for every settle, even if it failed or its response was
// lost.
func swallowErrors(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	next.Settle(ctx, ops)
	for i := range ops {
		ops[i].Settlement.Outcome = broker.Outcome{State: broker.Confirmed}
	}
}

// ignoreDelay nacks without the requested delay.
func ignoreDelay(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Settlement.Action == broker.Nack {
			ops[i].Settlement.Delay = 0
		}
	}
	next.Settle(ctx, ops)
}

// ackNacks sends an ack instead of a nack.
func ackNacks(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Settlement.Action == broker.Nack {
			ops[i].Settlement.Action = broker.Ack
		}
	}
	next.Settle(ctx, ops)
}

// reportUnknownAsLeaseLost reports LeaseLost instead of Unknown.
func reportUnknownAsLeaseLost(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	next.Settle(ctx, ops)
	for i := range ops {
		if o := &ops[i].Settlement.Outcome; o.State == broker.Unknown {
			o.State = broker.LeaseLost
		}
	}
}

// confirmWhenCancelled reports Confirmed for a settle whose context has ended.
func confirmWhenCancelled(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	next.Settle(ctx, ops)
	if ctx.Err() == nil {
		return
	}
	for i := range ops {
		ops[i].Settlement.Outcome = broker.Outcome{State: broker.Confirmed}
	}
}

// failWholeSettleBatch fails a whole batch of settlements if one fails.
func failWholeSettleBatch(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	next.Settle(ctx, ops)
	for i := range ops {
		if err := ops[i].Settlement.Outcome.Err; err != nil {
			for j := range ops {
				ops[j].Settlement.Outcome = broker.Outcome{Err: err}
			}
			return
		}
	}
}

// leaveOpen marks every settle as not sent (Op.Untouched), so that package driver lets a second
// settle of the same delivery through.
func leaveOpen(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	next.Settle(ctx, ops)
	for i := range ops {
		ops[i].Untouched = true
	}
}

// forgetConfirmed marks a confirmed ack as not sent (Op.Untouched), and reports LeaseLost when
// the delivery is settled again.
func forgetConfirmed(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Token.Ref == nil {
			ops[i].Settlement.Outcome = broker.Outcome{State: broker.LeaseLost}
			continue
		}
		next.Settle(ctx, ops[i:i+1])
		if o := &ops[i].Settlement.Outcome; ops[i].Settlement.Action == broker.Ack && o.State == broker.Confirmed {
			ops[i].Token.Ref, ops[i].Untouched = nil, true
		}
	}
}

// ackLater confirms each ack and sends it with the next Receive.
func ackLater() mutation {
	var mu sync.Mutex
	var owed []driver.Op
	return mutation{
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			for i := range ops {
				s := ops[i].Settlement
				if s.Action != broker.Ack {
					next.Settle(ctx, ops[i:i+1])
					continue
				}
				own, d := *s, *s.Delivery
				own.Delivery = &d
				s.Outcome.State = broker.Confirmed
				mu.Lock()
				owed = append(owed, driver.Op{Settlement: &own, Token: ops[i].Token})
				mu.Unlock()
			}
		},
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			mu.Lock()
			now := owed
			owed = nil
			mu.Unlock()
			next.Settle(ctx, now)
			return next.Receive(ctx, max, out)
		},
	}
}

// addDayToLeases adds a day to each reported lease.
func addDayToLeases(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
	err := next.Receive(ctx, max, out)
	for i := range out.Len() {
		if d := out.At(i); !d.Lease.IsZero() {
			d.Lease = d.Lease.Add(24 * time.Hour)
		}
	}
	return err
}

// reportLeaseLostAsConfirmed reports Confirmed instead of LeaseLost.
func reportLeaseLostAsConfirmed(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	next.Settle(ctx, ops)
	for i := range ops {
		if o := &ops[i].Settlement.Outcome; o.State == broker.LeaseLost {
			*o = broker.Outcome{State: broker.Confirmed}
		}
	}
}

// confirmAnyExtend confirms each Extend without sending it.
func confirmAnyExtend(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Settlement.Action == broker.Extend {
			ops[i].Settlement.Outcome = broker.Outcome{State: broker.Confirmed, Lease: time.Now().Add(24 * time.Hour)}
			continue
		}
		next.Settle(ctx, ops[i:i+1])
	}
}

// settleWithoutWaiting reports Confirmed without waiting for the response.
func settleWithoutWaiting(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	own := make([]driver.Op, len(ops))
	for i := range ops {
		s, d, t := *ops[i].Settlement, *ops[i].Settlement.Delivery, *ops[i].Token
		s.Delivery = &d
		own[i] = driver.Op{Settlement: &s, Token: &t, Again: ops[i].Again}
		ops[i].Settlement.Outcome.State = broker.Confirmed
	}
	go next.Settle(context.WithoutCancel(ctx), own)
}

// replaceState returns a Settle that misreports one state. If an outcome's state equals actual,
// it is replaced by reported.
func replaceState(actual, reported broker.State) func(context.Context, driver.Receiver, []driver.Op) {
	return func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
		next.Settle(ctx, ops)
		for i := range ops {
			if o := &ops[i].Settlement.Outcome; o.State == actual {
				*o = broker.Outcome{State: reported}
			}
		}
	}
}

// nackDeadLetters nacks a message instead of dead-lettering it.
func nackDeadLetters(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Settlement.Action == broker.DeadLetter {
			ops[i].Settlement.Action = broker.Nack
		}
	}
	next.Settle(ctx, ops)
}
