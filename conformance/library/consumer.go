package library

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/conformance/history"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/internal/sleep"
)

// sentinelInterval is how long awaitIdle waits for a sentinel message before it publishes another
// one. A consumer that starts at the end of a log misses the sentinels that were published
// before it started.
const sentinelInterval = 5 * time.Second

var errHandler = errors.New("the handler failed, as the experiment requires")

// consumer simulates an application that subscribes through the library, and is restarted if it
// exits. Its handler succeeds at once, except for messages that holdMessage has published.
type consumer struct {
	x        *experiment
	producer *producer // publishes the consumer's messages, in the library's own format
	cancel   context.CancelFunc
	stopped  chan struct{}
	running  atomic.Int32 // handler calls in progress
	failure  atomic.Pointer[error]
	holds    sync.Map // from a message's ID to its *hold
}

// hold blocks every handler call for one message, including the calls for redeliveries, until it
// is released. It simulates a slow dependency. Calls that begin after the release succeed.
type hold struct {
	id       string
	entered  atomic.Bool
	once     sync.Once
	released chan struct{}
	result   error
}

// release lets the blocked calls return err. Only the first release counts.
func (h *hold) release(err error) {
	h.once.Do(func() {
		h.result = err
		close(h.released)
	})
}

// wait blocks a handler call, and returns its result.
func (h *hold) wait() error {
	select {
	case <-h.released:
		return nil
	default:
	}
	h.entered.Store(true)
	<-h.released
	return h.result
}

func (c *consumer) handle(body []byte) error {
	c.running.Add(1)
	defer c.running.Add(-1)
	id := idIn(body)
	c.x.History.Record(report.Event{Actor: report.Consumer, Kind: history.Delivery, ID: id, Holder: "library", Note: "the handler is called"})
	if h, ok := c.holds.Load(id); ok {
		if err := h.(*hold).wait(); err != nil {
			c.x.History.Add(report.Consumer, "failure", id, "the handler returns an error")
			return err
		}
	}
	c.x.Effect(id, "library")
	return nil
}

// handled returns how often the handler has succeeded for each message.
func (c *consumer) handled() map[string]int { return bench.CheckEffects(c.x.History.Events()) }

// holdMessage publishes a message, and returns when its handler is blocked.
func (c *consumer) holdMessage(ctx context.Context) (*hold, error) {
	h := &hold{id: c.x.newID(), released: make(chan struct{})}
	c.holds.Store(h.id, h)
	if err := c.producer.publish(ctx, h.id); err != nil {
		return nil, err
	}
	return h, await(ctx, "the handler gets "+h.id, func() (bool, error) { return h.entered.Load(), nil })
}

// start runs the application until stop, and restarts it whenever Subscribe returns.
func (c *consumer) start(ctx context.Context) {
	subscribed, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	c.cancel, c.stopped = cancel, stopped
	go func() {
		defer close(stopped)
		for {
			c.x.History.Add(report.Consumer, "start", "", "the consumer starts")
			client, err := c.x.open(ctx)
			if err == nil {
				err = client.Subscribe(subscribed, c.handle)
				c.x.closeClient(client)
			}
			if subscribed.Err() != nil {
				return
			}
			c.failure.Store(&err)
			c.x.History.Add(report.Consumer, "exit", "", "the consumer has ended: %v", err)
			if !sleep.For(subscribed, time.Second) {
				return
			}
		}
	}()
}

// stop shuts the application down gracefully.
func (c *consumer) stop(ctx context.Context) error {
	if c.cancel == nil {
		return nil
	}
	c.x.History.Add(report.Consumer, "stop", "", "the consumer begins to shut down")
	c.cancel()
	c.cancel = nil
	select {
	case <-c.stopped:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the library's Subscribe did not return after its context ended: %w", context.Cause(ctx))
	}
}

// close ends the consumer after an experiment.
func (c *consumer) close(ctx context.Context) {
	c.holds.Range(func(_, h any) bool {
		h.(*hold).release(errHandler)
		return true
	})
	ctx, cancel := context.WithTimeout(ctx, 2*lease)
	defer cancel()
	if err := c.stop(ctx); err != nil {
		c.x.Note("cleanup: %v", err)
	}
	c.producer.close()
}

// drain waits until no message that was published earlier can still reach the handler. If that
// takes more than three leases, it restarts the consumer once and waits again, because the
// broker may redeliver only after a restart.
func (c *consumer) drain(ctx context.Context) error {
	for restarted := false; ; restarted = true {
		err := c.awaitIdle(ctx, 3*lease)
		if failure := c.failure.Load(); err != nil && failure != nil && *failure != nil {
			err = fmt.Errorf("%w; the consumer had ended with: %w", err, *failure)
		}
		if err == nil || restarted || ctx.Err() != nil {
			return err
		}
		c.x.Note("the consumer was restarted after %v", err)
		if err := c.stop(ctx); err != nil {
			return err
		}
		c.start(ctx)
	}
}

// awaitIdle waits until the library has no message left to handle. It runs two rounds. Each
// publishes a sentinel message, waits until the handler has seen it, and then waits until the
// broker has no unsettled message.
//
// The first round shows that the library has subscribed. The second round's sentinel follows any
// messages that the library has acked early and still buffers.
func (c *consumer) awaitIdle(ctx context.Context, within time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for range 2 {
		var sentinels []string
		var last time.Time
		err := await(waiting, "the handler gets a new message", func() (bool, error) {
			handled := c.handled()
			if slices.ContainsFunc(sentinels, func(id string) bool { return handled[id] > 0 }) {
				return true, nil
			}
			if time.Since(last) < sentinelInterval {
				return false, nil
			}
			id := c.x.newID()
			sentinels, last = append(sentinels, id), time.Now()
			return false, c.producer.publish(ctx, id)
		})
		if err != nil {
			return err
		}
		err = await(waiting, "the broker has no unsettled message", func() (bool, error) {
			n, ok, err := c.x.backlog(ctx)
			return ok && n == 0 && c.running.Load() == 0, err
		})
		if err != nil {
			return err
		}
	}
	c.x.History.Add(report.Broker, "state", "", "the subscription has no unsettled message")
	return nil
}

// judgeHandled drains the subscription, and counts the handler's successes for ids.
func (c *consumer) judgeHandled(ctx context.Context, ids ...string) (finding, error) {
	if err := c.drain(ctx); err != nil {
		return finding{}, err
	}
	return judgeCounts(ids, c.handled(), "handled"), nil
}
