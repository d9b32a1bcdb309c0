package mutants

import (
	"context"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// keepStaleTopic refuses every publish once the publisher's topic has been deleted.
func keepStaleTopic() mutation {
	var stale atomic.Bool
	return mutation{
		openPublisher: func(ctx context.Context, next driver.Conn, topic string, o broker.PublisherOptions) (driver.Publisher, error) {
			stale.Store(false)
			return next.OpenPublisher(ctx, topic, o)
		},
		deleted: func() { stale.Store(true) },
		publish: func(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
			if !stale.Load() {
				next.Publish(ctx, ms, rs)
				return
			}
			for i := range rs {
				rs[i] = broker.Receipt{Verdict: broker.Refused, Err: broker.Errorf(broker.ErrNotFound, nil, "unknown topic ID")}
			}
		},
	}
}

// republishOnClose releases unsettled messages by publishing copies and acking the
// originals. It uses the publisher that was opened last.
func republishOnClose() mutation {
	var last atomic.Pointer[driver.Publisher]
	h := newInFlight()
	return mutation{
		openPublisher: func(ctx context.Context, next driver.Conn, topic string, o broker.PublisherOptions) (driver.Publisher, error) {
			p, err := next.OpenPublisher(ctx, topic, o)
			if err == nil {
				last.Store(&p)
			}
			return p, err
		},
		receive: h.receive,
		settle: func(ctx context.Context, next driver.Receiver, ops []driver.Op) {
			h.drop(next, ops)
			next.Settle(ctx, ops)
		},
		close: func(ctx context.Context, next driver.Receiver) error {
			if p := last.Load(); p != nil {
				held := h.take(next, anyDelivery)
				for _, x := range held {
					x.d.Copy = "released"
					(*p).Publish(ctx, []broker.Message{x.d.Message}, make([]broker.Receipt, 1))
				}
				ackDeliveries(ctx, next, held)
			}
			return next.Close(ctx)
		},
	}
}

// refuseLargeDeadLetters fails to dead-letter a message whose body is larger than 64 KiB.
func refuseLargeDeadLetters(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if s := ops[i].Settlement; s.Action == broker.DeadLetter && len(s.Delivery.Body) > 64<<10 {
			s.Outcome = broker.Outcome{Err: broker.Errorf(broker.ErrTooLarge, nil, "publish to the dead-letter topic")}
			ops[i].Untouched = true
			continue
		}
		next.Settle(ctx, ops[i:i+1])
	}
}
