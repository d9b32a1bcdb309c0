package driver

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
)

// New returns the connection that users get: c with validation and the fence.
func New(c Conn) broker.Conn { return wrap(c, true) }

// Unfenced returns a second view of a connection that New made, with fence and
// local validation off: every settle and every message goes to the broker as it
// is. It exists to ask what the vendor does by itself, which is what the
// conformance suite's vendor claims are about. Closing the view closes what was
// opened through it, not the connection; closing the connection closes its
// views.
func Unfenced(c broker.Conn) (broker.Conn, error) {
	inner, ok := c.(*conn)
	if !ok {
		return nil, broker.Errorf(broker.ErrUnsupported, nil, "unfenced view of a %T: not made by driver.New", c)
	}
	view := wrap(borrowed{own(inner.driver)}, false)
	view.parent = inner
	inner.mu.Lock()
	defer inner.mu.Unlock()
	if inner.shut {
		return nil, broker.Errorf(broker.ErrClosed, nil, "unfenced view")
	}
	inner.open[view] = struct{}{}
	return view, nil
}

// Unwrap returns the adapter's own connection behind one that New made.
func Unwrap(c broker.Conn) (Conn, bool) {
	inner, ok := c.(*conn)
	if !ok {
		return nil, false
	}
	return own(inner.driver), true
}

// borrowed is a driver connection that somebody else closes.
type borrowed struct{ Conn }

// own is the adapter's connection itself.
func own(c Conn) Conn {
	if b, ok := c.(borrowed); ok {
		return b.Conn
	}
	return c
}

func (b borrowed) Close(context.Context) error { return nil }

func wrap(c Conn, fenced bool) *conn {
	now := time.Now
	if clock, ok := own(c).(Clock); ok {
		now = clock.Now
	}
	return &conn{driver: c, fenced: fenced, now: now, monitor: monitorOf(own(c), nil), open: map[closer]struct{}{}}
}

// conn is the broker.Conn around an adapter's.
type conn struct {
	driver Conn
	fenced bool
	now    func() time.Time

	monitor *Monitor
	ensured sync.Map // entityKey to the broker.Entity of its last Ensure

	parent *conn // of an unfenced view

	gate gate // of the calls that reach the driver's connection
	mu   sync.Mutex
	shut bool
	open map[closer]struct{} // publishers, receivers and views
	once sync.Once
	err  error // of Close
}

type closer interface {
	Close(ctx context.Context) error
}

func (c *conn) OpenPublisher(ctx context.Context, topic string, opts ...broker.PublisherOption) (broker.Publisher, error) {
	if err := c.enter("open publisher", topic); err != nil {
		return nil, err
	}
	defer c.gate.leave()
	var o broker.PublisherOptions
	for _, opt := range opts {
		opt(&o)
	}
	o.Entity = cmp.Or(o.Entity, c.lastEnsured(entityKey{topic: topic}))
	d, err := c.driver.OpenPublisher(ctx, topic, o)
	if c.observe(ctx, err) != nil {
		return nil, err
	}
	p := &publisher{driver: d, topic: topic, limits: d.Limits(), conn: c, monitor: monitorOf(d, c.monitor)}
	if s, ok := d.(SharingPublisher); ok && s.SharesRequests() && c.fenced {
		p.sharer = &sharer{driver: d, topic: topic, gate: &p.gate, left: map[string][]*shared{}}
	}
	if err := c.remember(ctx, p, "open publisher", topic); err != nil {
		return nil, err
	}
	return p, nil
}

func (c *conn) OpenReceiver(ctx context.Context, subscription string, opts ...broker.ReceiverOption) (broker.Receiver, error) {
	if err := c.enter("open receiver", subscription); err != nil {
		return nil, err
	}
	defer c.gate.leave()
	var o broker.ReceiverOptions
	for _, opt := range opts {
		opt(&o)
	}
	if o.Entity.Group != "" {
		var err error
		if o.Entity, err = c.resolve(o.Entity); err != nil {
			return nil, err
		}
		subscription = o.Entity.Subscription
	}
	o.Entity = completed(o.Entity, c.lastEnsured(entityKey{subscription: subscription}))
	d, err := c.driver.OpenReceiver(ctx, subscription, o)
	if c.observe(ctx, err) != nil {
		return nil, err
	}
	r := &receiver{driver: d, name: subscription, entity: o.Entity, id: o.ID, conn: c, monitor: monitorOf(d, c.monitor)}
	if err := c.remember(ctx, r, "open receiver", subscription); err != nil {
		return nil, err
	}
	return r, nil
}

// observe records the result of a call in the connection's health and returns err.
// An entity that is missing or in conflict is no failure of the connection.
func (c *conn) observe(ctx context.Context, err error) error {
	if err == nil || unreachable(err) && !errors.Is(err, broker.ErrUnauthorized) {
		c.monitor.observe(ctx, err == nil, err)
	}
	return err
}

func (c *conn) As(target any) bool {
	if r, ok := target.(*broker.CapabilityReporter); ok && r != nil {
		*r = c
		return true
	}
	return healthView{c.monitor, &c.gate, c}.as(target) || c.driver.As(target)
}

// Close waits for the calls that open and ensure, so that the driver is not
// called after its Close, then closes what is open, then the driver.
func (c *conn) Close(ctx context.Context) error {
	c.once.Do(func() {
		c.gate.shut()
		c.gate.wait(ctx)
		c.mu.Lock()
		c.shut = true
		open := make([]closer, 0, len(c.open))
		for h := range c.open {
			open = append(open, h)
		}
		c.mu.Unlock()
		errs := make([]error, len(open)+1)
		var wait sync.WaitGroup
		for i, h := range open {
			wait.Go(func() { errs[i] = h.Close(ctx) })
		}
		wait.Wait()
		errs[len(open)] = c.driver.Close(ctx)
		c.err = errors.Join(errs...)
		if c.parent != nil {
			c.parent.forget(c)
		}
	})
	return c.err
}

// enter lets a call through to the driver; the caller leaves the gate.
func (c *conn) enter(what, name string) error {
	if name == "" {
		return broker.Errorf(broker.ErrInvalid, nil, "%s: empty name", what)
	}
	if !c.gate.enter() {
		return broker.Errorf(broker.ErrClosed, nil, "%s %s", what, name)
	}
	return nil
}

// remember keeps h for Close. If Close didn't wait any longer, h is closed here.
func (c *conn) remember(ctx context.Context, h closer, what, name string) error {
	c.mu.Lock()
	closed := c.shut
	if !closed {
		c.open[h] = struct{}{}
	}
	c.mu.Unlock()
	if closed {
		return broker.Errorf(broker.ErrClosed, h.Close(ctx), "%s %s", what, name)
	}
	return nil
}

func (c *conn) forget(h closer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, h)
}
