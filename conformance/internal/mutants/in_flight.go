package mutants

import (
	"context"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// The mutants in this file settle the wrong delivery, or settle a delivery at the wrong time.
// Each keeps its own list of the deliveries in flight.

// heldDelivery is a delivery in flight and the token that settles it.
type heldDelivery struct {
	d broker.Delivery
	t driver.Token
}

// heldDeliveries returns the deliveries of a batch with their tokens.
func heldDeliveries(from *driver.Batch) []heldDelivery {
	hs := make([]heldDelivery, 0, from.Len())
	for i := range from.Len() {
		hs = append(hs, heldDelivery{*from.At(i), *from.TokenAt(i)})
	}
	return hs
}

func (h heldDelivery) appendTo(to *driver.Batch) {
	d, t := to.Add()
	*d, *t = h.d, h.t
}

// inFlight lists each receiver's unsettled deliveries, in order.
type inFlight struct {
	mu         sync.Mutex
	byReceiver map[driver.Receiver][]heldDelivery
}

func newInFlight() *inFlight { return &inFlight{byReceiver: map[driver.Receiver][]heldDelivery{}} }

// receive calls Receive and records the deliveries.
func (h *inFlight) receive(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
	err := next.Receive(ctx, max, out)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byReceiver[next] = append(h.byReceiver[next], heldDeliveries(out)...)
	return err
}

// take removes and returns those unsettled deliveries of r for which want returns true.
func (h *inFlight) take(r driver.Receiver, want func(heldDelivery) bool) []heldDelivery {
	h.mu.Lock()
	defer h.mu.Unlock()
	var taken, left []heldDelivery
	for _, x := range h.byReceiver[r] {
		if want(x) {
			taken = append(taken, x)
		} else {
			left = append(left, x)
		}
	}
	h.byReceiver[r] = left
	return taken
}

// drop removes the deliveries that ops settle.
func (h *inFlight) drop(r driver.Receiver, ops []driver.Op) {
	for i := range ops {
		h.take(r, func(x heldDelivery) bool { return x.d.ID == ops[i].Settlement.Delivery.ID })
	}
}

func anyDelivery(heldDelivery) bool { return true }

// ackDeliveries acks hs and ignores the outcomes.
func ackDeliveries(ctx context.Context, r driver.Receiver, hs []heldDelivery) {
	ops := make([]driver.Op, len(hs))
	for i := range hs {
		ops[i] = driver.Op{Settlement: &broker.Settlement{Delivery: &hs[i].d, Action: broker.Ack}, Token: &hs[i].t}
	}
	if len(ops) > 0 {
		r.Settle(ctx, ops)
	}
}

// ackOnReceive acks each message on arrival, and confirms any later settle.
func ackOnReceive() mutation {
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			err := next.Receive(ctx, max, out)
			ackDeliveries(context.WithoutCancel(ctx), next, heldDeliveries(out))
			return err
		},
		settle: func(_ context.Context, _ driver.Receiver, ops []driver.Op) {
			for i := range ops {
				ops[i].Settlement.Outcome = broker.Outcome{State: broker.Confirmed, Lease: ops[i].Settlement.Delivery.Lease}
			}
		},
	}
}

// ackMultiple makes acks cumulative: each also acks the receiver's earlier deliveries
// from the same partition.
func ackMultiple() mutation {
	h := newInFlight()
	return mutation{
		receive: h.receive,
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			for i := range ops {
				d, passed := ops[i].Settlement.Delivery, false
				older := func(x heldDelivery) bool {
					passed = passed || x.d.ID == d.ID
					return !passed && x.d.Position.Partition == d.Position.Partition
				}
				if ops[i].Settlement.Action == broker.Ack {
					ackDeliveries(ctx, next, h.take(next, older))
				}
				h.drop(next, ops[i:i+1])
				next.Settle(ctx, ops[i:i+1])
			}
		},
	}
}

// ackOnPoll acks all earlier unsettled deliveries at each Receive.
func ackOnPoll() mutation {
	h := newInFlight()
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			ackDeliveries(ctx, next, h.take(next, anyDelivery))
			return h.receive(ctx, next, max, out)
		},
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			h.drop(next, ops)
			next.Settle(ctx, ops)
		},
	}
}

// ackOnClose acks all unsettled deliveries when the receiver closes.
func ackOnClose() mutation {
	h := newInFlight()
	return mutation{
		receive: h.receive,
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			h.drop(next, ops)
			next.Settle(ctx, ops)
		},
		close: func(ctx context.Context, next driver.Receiver) error {
			ackDeliveries(ctx, next, h.take(next, anyDelivery))
			return next.Close(ctx)
		},
	}
}

// settleByID stores settle tokens by message ID, for the whole process, so a redelivery
// overwrites the earlier token. It also clears each delivery's lease and epoch, so that package
// driver doesn't reject a late settle.
func settleByID() mutation {
	type lock struct {
		r driver.Receiver
		t driver.Token
	}
	var mu sync.Mutex
	locks := map[string]lock{}
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			err := next.Receive(ctx, max, out)
			mu.Lock()
			defer mu.Unlock()
			for i := range out.Len() {
				d, t := out.At(i), out.TokenAt(i)
				locks[d.ID] = lock{next, *t}
				d.Lease, t.Epoch = time.Time{}, nil
			}
			return err
		},
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			for i := range ops {
				mu.Lock()
				l, known := locks[ops[i].Settlement.Delivery.ID]
				mu.Unlock()
				if !known {
					l = lock{next, *ops[i].Token}
				}
				one := []driver.Op{{Settlement: ops[i].Settlement, Token: &l.t, Again: ops[i].Again}}
				l.r.Settle(ctx, one)
				ops[i].Untouched = one[0].Untouched
			}
		},
	}
}

// settleByTag identifies a delivery only by its tag. After a reconnect, that tag belongs
// to another delivery.
func settleByTag() mutation {
	type place struct {
		r   driver.Receiver
		tag uint64
	}
	var mu sync.Mutex
	last := map[place]driver.Token{}
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			err := next.Receive(ctx, max, out)
			mu.Lock()
			defer mu.Unlock()
			for i := range out.Len() {
				t := out.TokenAt(i)
				last[place{next, t.Tag}] = *t
				t.Epoch = nil
			}
			return err
		},
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			for i := range ops {
				mu.Lock()
				t := last[place{next, ops[i].Token.Tag}]
				mu.Unlock()
				one := []driver.Op{{Settlement: ops[i].Settlement, Token: &t, Again: ops[i].Again}}
				next.Settle(ctx, one)
				ops[i].Untouched = one[0].Untouched
			}
		},
	}
}

// ignoreRevocation keeps a delivery's handle valid after a rebalance has revoked its partition, and
// reports Confirmed instead of LeaseLost.
func ignoreRevocation() mutation {
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			err := next.Receive(ctx, max, out)
			for i := range out.Len() {
				out.TokenAt(i).Epoch = nil
			}
			return err
		},
		settle: reportLeaseLostAsConfirmed,
	}
}
