package brokertest

import (
	"context"
	"runtime"
	"testing"

	"github.com/onceline/onceline/broker"
)

// Step marks a place where a scenario can crash, stall or cancel the handler, and adds name to
// the run's events. Call it from a fake dependency, before and after the fake applies its effect.
// Call it with the handler's context and on the handler's goroutine. With any other context it
// does nothing.
//
// In [Overlap], Step blocks to stall the handler. A crash cancels the context and ends the
// goroutine, so Step doesn't return. Unlike in a real crash, deferred calls still run.
//
// Step can't make a call fail. Prefer [Dependency.Call] if the fake can return an error.
func Step(ctx context.Context, name string) {
	d, _ := ctx.Value(deliveryKey{}).(*delivery)
	if d == nil {
		return
	}
	_ = d.consumer.reachStep(step{name: name}) // the only error is a crash
	// Exit the goroutine only once. Its deferred calls may call Step again, and must be able to
	// continue and release a fake's locks.
	if d.consumer.crashed.Load() && !d.exited.Swap(true) {
		runtime.Goexit()
	}
}

// dependencyKind classifies a dependency as SQL, HTTP, publishing or other. A failure report
// uses it to suggest a suitable dedup store.
type dependencyKind int

const (
	otherKind dependencyKind = iota
	sqlKind
	httpKind
	publishKind
)

// Dependency lets the scenarios inject faults into the calls to a client or fake for which this
// package has no wrapper, such as Redis, pgx or a mail service. It is safe for concurrent use.
type Dependency struct {
	name string
	kind dependencyKind
	run  *run // nil if the dependency was created outside Setup
}

// NewDependency returns a Dependency, which appears under name in a run's events. t must be the
// argument of [Test.Setup]. With any other t, faults are injected only into calls that have a
// handler's context.
func NewDependency(t testing.TB, name string) *Dependency {
	return newDependency(t, name, otherKind)
}

func newDependency(t testing.TB, name string, kind dependencyKind) *Dependency {
	r := runOf(t)
	if r != nil {
		r.hasWrapper.Store(true)
	}
	return &Dependency{name: name, kind: kind, run: r}
}

// Call calls apply and returns its error. The points before and after apply are steps, at which
// a scenario can inject a fault. apply must be one atomic operation of the dependency. Outside
// a scenario, Call only calls apply.
//
// A scenario can stall the caller at either step. It can also make Call return a timeout error,
// either without calling apply or after apply has succeeded. That error is a net.Error, and
// wraps context.DeadlineExceeded. Call returns the same error if the consumer crashes at a
// step. All later calls of the crashed consumer return it without calling apply.
//
// If [CancelInHandler] has cancelled ctx, Call returns ctx's error, as a real client would.
func (d *Dependency) Call(ctx context.Context, operation string, apply func() error) error {
	return d.call(d.consumerOf(ctx), step{name: d.name + " " + operation, ctx: ctx}, 1, apply)
}

// consumerOf returns the consumer that makes a call, or nil if no fault applies to the call.
func (d *Dependency) consumerOf(ctx context.Context) *consumer {
	switch owner, found := ctx.Value(deliveryKey{}).(*delivery); {
	case owner != nil:
		return owner.consumer
	case found || d.run == nil: // serverTransport stores a nil delivery, to exempt the fake server's calls
		return nil
	}
	return d.run.current.Load()
}

// call runs apply, and lets consumer c inject a fault before and after it. If c is nil, no
// fault is injected. If apply succeeds, writes is added to the run's count of writes.
func (d *Dependency) call(c *consumer, s step, writes int64, apply func() error) error {
	if err := d.before(c, s); err != nil {
		return err
	}
	if err := apply(); err != nil {
		return err
	}
	return d.after(c, s, writes)
}

func (d *Dependency) before(c *consumer, s step) error {
	if c == nil {
		return nil
	}
	c.run.addWrites(d.kind, 0)
	s.dependency = d
	return c.reachStep(s)
}

func (d *Dependency) after(c *consumer, s step, writes int64) error {
	if c == nil {
		return nil
	}
	c.run.addWrites(d.kind, writes)
	s.dependency, s.after = d, true
	return c.reachStep(s)
}

// Publisher wraps p so that the scenarios can inject faults before and after each Publish, as
// they do for [Dependency.Call]. An injected failure gives every message the verdict Unknown. t
// is the argument of [Test.Setup].
//
// A retried publish may store a second copy with the same ID. If the consumers of those
// messages deduplicate by ID, Service.Check should count such copies as one message.
func Publisher(t testing.TB, p broker.Publisher) broker.Publisher {
	return &publisher{p, newDependency(t, "the broker", publishKind)}
}

type publisher struct {
	broker.Publisher
	dependency *Dependency
}

// Publish implements [broker.Publisher].
func (p *publisher) Publish(ctx context.Context, msgs ...broker.Message) (receipts []broker.Receipt, err error) {
	if len(msgs) == 0 {
		return p.Publisher.Publish(ctx)
	}
	injected := p.dependency.call(p.dependency.consumerOf(ctx), step{name: "Publish", ctx: ctx}, int64(len(msgs)), func() error {
		receipts, err = p.Publisher.Publish(ctx, msgs...)
		return nil // count the call as applied, because even a failed Publish may have stored messages
	})
	if injected == nil {
		return receipts, err
	}
	err = broker.Errorf(broker.ErrUnknownOutcome, injected, "publish")
	receipts = make([]broker.Receipt, len(msgs))
	for i := range receipts {
		receipts[i] = broker.Receipt{Verdict: broker.Unknown, Err: err}
	}
	return receipts, err
}
