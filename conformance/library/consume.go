package library

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/localstack"
)

const (
	// slowHandlerTime is how long a slow handler takes. It is longer than the lease.
	slowHandlerTime = lease + lease/3
	// shutdownHandlerTime is how long a handler continues after a shutdown has begun.
	shutdownHandlerTime = 3 * time.Second
	// autoAckTime is how long to wait for a library's automatic commits. It is longer than their
	// usual interval, such as Kafka's 5 s.
	autoAckTime = 8 * time.Second
	// promptAckTime is how long to wait for an ack that a library sends when its handler returns.
	promptAckTime = time.Second
)

var consumeClaims = []claim{
	{"consume.failure", "The handler fails once.", withConsumer(handlerReturns(errHandler, 0))},
	{"consume.slow-success", "The handler takes 40 s, which is longer than the lease, and succeeds.", withConsumer(handlerReturns(nil, slowHandlerTime))},
	{"consume.slow-failure", "The handler takes 40 s, and fails.", withConsumer(handlerReturns(errHandler, slowHandlerTime))},
	{"consume.shutdown-success", "A handler succeeds 3 s after a graceful shutdown has begun.", withConsumer(shutDownInHandler(nil))},
	{"consume.shutdown-failure", "A handler fails 3 s after a graceful shutdown has begun.", withConsumer(shutDownInHandler(errHandler))},
	{"consume.crash", "The consumer crashes during a handler, after later messages had time to finish.", withConsumer(crashInHandler)},
	{"consume.lost-ack", "The connection breaks before the broker gets an ack.", withConsumer(loseAck)},
	{"consume.restart", "An idle consumer shuts down, messages are published, and it starts again.", withConsumer(restartWhenIdle)},
	{"consume.first-start", "Messages are published before the consumer starts for the first time.", publishBeforeFirstStart},
}

// withConsumer returns an experiment that starts a consumer and then runs scenario with it. It
// first checks that the consumer handles and acks messages without any fault, and waits until it
// is idle.
func withConsumer(scenario func(context.Context, *consumer) (finding, error)) func(context.Context, *experiment) (finding, error) {
	return func(ctx context.Context, x *experiment) (finding, error) {
		c := &consumer{x: x, producer: &producer{x: x}}
		defer c.close(ctx)
		c.start(ctx)
		if err := c.drain(ctx); err != nil {
			return finding{}, fmt.Errorf("the consumer doesn't work even without a fault: %w", err)
		}
		return scenario(ctx, c)
	}
}

func handlerReturns(result error, after time.Duration) func(context.Context, *consumer) (finding, error) {
	return func(ctx context.Context, c *consumer) (finding, error) {
		h, err := c.holdMessage(ctx)
		if err != nil {
			return finding{}, err
		}
		if err := c.x.Wait(ctx, after); err != nil {
			return finding{}, err
		}
		h.release(result)
		return c.judgeHandled(ctx, h.id)
	}
}

func shutDownInHandler(result error) func(context.Context, *consumer) (finding, error) {
	return func(ctx context.Context, c *consumer) (finding, error) {
		h, err := c.holdMessage(ctx)
		if err != nil {
			return finding{}, err
		}
		time.AfterFunc(shutdownHandlerTime, func() { h.release(result) })
		if err := c.stop(ctx); err != nil {
			return finding{}, err
		}
		c.start(ctx)
		return c.judgeHandled(ctx, h.id)
	}
}

// crashInHandler simulates a crash during a handler by cutting the consumer's connections, which
// looks the same to a broker. It then compares the number of unsettled messages in the broker
// with the number that the handler has not finished. Fewer means a loss, and more means a
// duplicate.
func crashInHandler(ctx context.Context, c *consumer) (finding, error) {
	x := c.x
	if f, renamed, err := c.checkOwnSubscriptions(ctx); renamed || err != nil {
		return f, err
	}
	h, err := c.holdMessage(ctx)
	if err != nil {
		return finding{}, err
	}
	ids := []string{h.id}
	unhandled := func() (n int) {
		handled := c.handled()
		for _, id := range ids {
			if handled[id] == 0 {
				n++
			}
		}
		return n
	}
	// Publish later messages one at a time, and stop at a loss. Otherwise a handled message
	// that stays unsettled could offset the lost one in the broker's count. That remains possible
	// if the library's acks take longer than promptAckTime.
	for range 3 {
		id := x.newID()
		ids = append(ids, id)
		if err := c.producer.publish(ctx, id); err != nil {
			return finding{}, err
		}
		c.producer.close() // an asynchronous library may send the message only on Close
		if err := x.Wait(ctx, promptAckTime); err != nil {
			return finding{}, err
		}
		if kept, ok, err := x.backlog(ctx); err == nil && ok && kept < unhandled() {
			break
		}
	}
	for range 2 { // the second wait is for the acks of a slow library
		if err := x.Wait(ctx, autoAckTime); err != nil {
			return finding{}, err
		}
		if kept, _, err := x.backlog(ctx); err != nil || kept <= unhandled() {
			break // a later call returns the error again
		}
	}

	x.emulator.Freeze()
	defer x.emulator.Thaw()
	if x.emulator.Disconnect() == 0 {
		return finding{}, errors.New("the consumer had no connection to cut")
	}
	x.History.Add(report.Fault, "fault", "", "the consumer's connections are cut, and it can't reconnect")
	kept, _, err := x.backlog(ctx)
	missing := unhandled()
	f := finding{Safe, fmt.Sprintf("the broker keeps %d of %d messages, and the handler has yet to finish %d", kept, len(ids), missing)}
	x.History.Add(report.Broker, "state", "", "%s", f.reason)
	if kept < missing {
		f.verdict = MayLose
	} else if kept > missing {
		f.verdict = MayDuplicate
	}
	return f, err
}

// checkOwnSubscriptions detects a library that creates a new subscription at each start. If the
// library has created subscriptions, it restarts the consumer, and sets renamed if new ones
// appear. The caller then uses f, the finding of that restart. The backlog after a crash would
// prove nothing, because no process would read the old subscription again.
func (c *consumer) checkOwnSubscriptions(ctx context.Context) (f finding, renamed bool, err error) {
	before, err := c.x.ownSubscriptions(ctx)
	if err != nil || len(before) == 0 {
		return f, false, err
	}
	if f, err = restartWhenIdle(ctx, c); err != nil {
		return f, false, err
	}
	after, err := c.x.ownSubscriptions(ctx)
	if f.verdict == Safe {
		f = finding{Untested, "the broker can't show where it would resume after a crash"}
	}
	f.reason = "the consumer creates a new subscription at each start: " + f.reason
	return f, slices.ContainsFunc(after, func(name string) bool { return !slices.Contains(before, name) }), err
}

func loseAck(ctx context.Context, c *consumer) (finding, error) {
	h, err := c.holdMessage(ctx)
	if err != nil {
		return finding{}, err
	}
	fault := localstack.Fault{Op: localstack.Settle, Kind: localstack.LoseRequest, Cut: true}
	if c.x.library.Broker == localstack.PubSubName {
		fault.API = "Acknowledge" // match only acks, because Pub/Sub clients also extend each lease on arrival
	}
	injection, err := c.x.inject(fault)
	if err != nil {
		return finding{}, err
	}
	h.release(nil)
	// Wait for the fault before judgeHandled publishes a sentinel message, because the fault
	// could match the sentinel's ack instead.
	waiting, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	if injection.WaitHit(waiting) != nil {
		injection.Remove()
	}
	f, err := c.judgeHandled(ctx, h.id)
	return c.x.requireHit(injection, f), err
}

func restartWhenIdle(ctx context.Context, c *consumer) (finding, error) {
	before, meanwhile := c.x.newIDs(3), c.x.newIDs(3)
	if err := c.producer.publish(ctx, before...); err != nil {
		return finding{}, err
	}
	if err := c.drain(ctx); err != nil {
		return finding{}, err
	}
	if err := c.stop(ctx); err != nil {
		return finding{}, err
	}
	return c.publishThenStart(ctx, meanwhile, before...)
}

func publishBeforeFirstStart(ctx context.Context, x *experiment) (finding, error) {
	c := &consumer{x: x, producer: &producer{x: x}}
	defer c.close(ctx)
	return c.publishThenStart(ctx, x.newIDs(3))
}

// publishThenStart publishes ids and then starts the consumer. The finding covers those messages
// and the ones in earlier, which were published before.
func (c *consumer) publishThenStart(ctx context.Context, ids []string, earlier ...string) (finding, error) {
	if err := c.producer.publish(ctx, ids...); err != nil {
		return finding{}, err
	}
	c.producer.close() // an asynchronous library may send the messages only on Close
	c.start(ctx)
	return c.judgeHandled(ctx, append(earlier, ids...)...)
}
