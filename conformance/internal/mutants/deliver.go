package mutants

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// bodyAsText replaces invalid UTF-8 in the body, like an adapter that sends JSON.
func bodyAsText(m *broker.Message) { m.Body = []byte(strings.ToValidUTF8(string(m.Body), "\uFFFD")) }

// dropRepeatedHeaders keeps only the first header of each name, like an adapter that uses a map.
func dropRepeatedHeaders(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
	err := next.Receive(ctx, max, out)
	for i := range out.Len() {
		d := out.At(i)
		seen := map[string]bool{}
		var kept broker.Headers
		for _, h := range d.Headers {
			if !seen[h.Key] {
				kept = append(kept, h)
			}
			seen[h.Key] = true
		}
		d.Headers = kept
	}
	return err
}

// fetchAhead fetches more messages than the caller requested and discards the extra ones, whose
// leases then expire.
func fetchAhead(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
	err := next.Receive(ctx, max+4, out)
	out.Keep(max)
	return err
}

// dropReasons dead-letters messages without their reason.
func dropReasons(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		ops[i].Settlement.Reason = ""
	}
	next.Settle(ctx, ops)
}

// ackDeadLetters acks a message instead of dead-lettering it.
func ackDeadLetters(ctx context.Context, next driver.Receiver, ops []driver.Op) {
	for i := range ops {
		if ops[i].Settlement.Action == broker.DeadLetter {
			ops[i].Settlement.Action = broker.Ack
		}
	}
	next.Settle(ctx, ops)
}

// skipClose replaces Close. It neither closes the receiver nor releases its messages.
func skipClose(context.Context, driver.Receiver) error { return nil }

// forgetAttempts reports every delivery as the first attempt.
func forgetAttempts(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
	err := next.Receive(ctx, max, out)
	for i := range out.Len() {
		out.At(i).Attempt.Number = 1
	}
	return err
}

// countAttemptsLocally counts deliveries per receiver, and ignores the broker's count.
func countAttemptsLocally() func(context.Context, driver.Receiver, int, *driver.Batch) error {
	type seen struct {
		r  driver.Receiver
		id string
	}
	var mu sync.Mutex
	times := map[seen]int{}
	return func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
		err := next.Receive(ctx, max, out)
		mu.Lock()
		defer mu.Unlock()
		for i := range out.Len() {
			d := out.At(i)
			times[seen{next, d.ID}]++
			d.Attempt.Number = times[seen{next, d.ID}]
		}
		return err
	}
}

// deliverNewestFirst fetches a few extra messages and returns the newest first.
func deliverNewestFirst() func(context.Context, driver.Receiver, int, *driver.Batch) error {
	var mu sync.Mutex
	stacks := map[driver.Receiver][]heldDelivery{}
	return func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
		mu.Lock()
		stack := stacks[next]
		mu.Unlock()
		if len(stack) == 0 {
			var all driver.Batch
			all.Grow(max + 3)
			if err := next.Receive(ctx, max+3, &all); err != nil {
				return err
			}
			stack = heldDeliveries(&all)
		}
		for range min(max, len(stack)) {
			stack[len(stack)-1].appendTo(out)
			stack = stack[:len(stack)-1]
		}
		mu.Lock()
		defer mu.Unlock()
		stacks[next] = stack
		return nil
	}
}

// dropLateMessages returns a Receive that leaves its request running when the caller's context
// ends. Messages that the request returns later are dropped.
func dropLateMessages() func(context.Context, driver.Receiver, int, *driver.Batch) error {
	var mu sync.Mutex
	asking := map[driver.Receiver]chan struct{}{}
	return func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
		mu.Lock()
		before := asking[next]
		delete(asking, next)
		mu.Unlock()
		if before != nil {
			select {
			case <-before:
			case <-ctx.Done():
				mu.Lock()
				asking[next] = before
				mu.Unlock()
				return context.Cause(ctx)
			}
		}
		var all driver.Batch
		all.Grow(max)
		var err error
		done := make(chan struct{})
		go func() {
			defer close(done)
			err = next.Receive(context.WithoutCancel(ctx), max, &all)
		}()
		select {
		case <-done:
			for _, h := range heldDeliveries(&all) {
				h.appendTo(out)
			}
			return err
		case <-ctx.Done():
			mu.Lock()
			defer mu.Unlock()
			asking[next] = done
			return context.Cause(ctx)
		}
	}
}

// receiveIgnoringContext ignores the caller's context in Receive, and retries after ErrUnavailable.
func receiveIgnoringContext(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
	for {
		if err := next.Receive(context.WithoutCancel(ctx), max, out); !errors.Is(err, broker.ErrUnavailable) {
			return err
		}
	}
}

// ignoreStart ignores the requested start position.
func ignoreStart(o broker.ReceiverOptions) broker.ReceiverOptions {
	o.StartFrom = nil
	return o
}

// lockSubscription makes the subscription exclusive: a second receiver blocks in Receive until
// the first has closed.
func lockSubscription() mutation {
	var mu sync.Mutex
	var owner driver.Receiver
	lock := make(chan struct{}, 1)
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			mu.Lock()
			owns := owner == next
			mu.Unlock()
			if !owns {
				select {
				case lock <- struct{}{}:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
				mu.Lock()
				owner = next
				mu.Unlock()
			}
			return next.Receive(ctx, max, out)
		},
		close: func(ctx context.Context, next driver.Receiver) error {
			mu.Lock()
			if owner == next {
				owner = nil
				<-lock
			}
			mu.Unlock()
			return next.Close(ctx)
		},
	}
}

// stallAfterClose stops all deliveries once any receiver has closed.
func stallAfterClose() mutation {
	var stalled atomic.Bool
	return mutation{
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			if stalled.Load() {
				<-ctx.Done()
				return context.Cause(ctx)
			}
			return next.Receive(ctx, max, out)
		},
		close: func(ctx context.Context, next driver.Receiver) error {
			stalled.Store(true)
			return next.Close(ctx)
		},
	}
}
