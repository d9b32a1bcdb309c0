package servicebus

import (
	"context"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/sleep"
)

const (
	// reopenTries is how often a sender or receiver is made anew before its caller
	// is told that there is no connection: the SDK needs one try to notice that
	// the connection which all share is dead, and makes a new one for the next.
	reopenTries = 3
	reopenWait  = 20 * time.Millisecond
)

// publisher is the driver.Publisher.
type publisher struct {
	c      *conn
	topic  string
	limits broker.Limits
	life   context.Context // ends when Close gives up on the calls in flight
	end    context.CancelFunc

	mu        sync.Mutex
	sender    *azservicebus.Sender // attached; nil: to be made
	attaching *attaching           // nil if there is none
	late      error                // for the next caller: those who waited for a link had left
	calls     map[*sending]struct{}
	sessions  bool           // a message without a key needs a session too
	closing   sync.WaitGroup // links that are being made, or were replaced and are being closed
}

// attaching is the making of a sender and its link. It takes a dozen round trips, so it
// goes on when its callers have left: those whose contexts are shorter would never get
// one.
type attaching struct {
	done    chan struct{} // closed when sender or err is there
	sender  *azservicebus.Sender
	err     error
	waiting int // callers
}

// attachBound is how long one try to attach a link may take. It isn't what bounds a
// call: its context does.
const attachBound = 20 * time.Second

func (c *conn) OpenPublisher(ctx context.Context, topic string, _ broker.PublisherOptions) (driver.Publisher, error) {
	if err := checkTopic(topic); err != nil {
		return nil, err
	}
	if err := c.unused.use(ctx, topic); err != nil {
		return nil, failure(ctx, err, "open publisher %s", topic)
	}
	p := &publisher{c: c, topic: topic, sessions: c.opts.sessions, calls: map[*sending]struct{}{}}
	p.limits.Headers = maxHeaders
	p.life, p.end = context.WithCancel(context.Background())
	// Attaching the link finds out whether there is such an entity.
	o := &outer{soft: ctx, life: p.life}
	defer o.end()
	if _, _, err := p.batch(ctx, &attempts{soft: ctx, outer: o}); err != nil {
		_ = p.Close(ctx)
		return nil, failure(ctx, err, "open publisher %s", topic)
	}
	if facts := c.describe(ctx, topic); facts != nil {
		p.limits.Window = facts.window
		p.limits.Body = facts.body
		p.sessions = p.sessions || facts.sessions
	}
	return p, nil
}

func (p *publisher) Limits() broker.Limits { return p.limits }

func (p *publisher) As(target any) bool {
	switch t := target.(type) {
	case **azservicebus.Sender:
		p.mu.Lock()
		defer p.mu.Unlock()
		*t = p.sender
		return *t != nil
	case **publisher: // for tests of this package
		*t = p
		return true
	}
	return p.c.As(target)
}

// batch returns an empty batch and the sender that it is for, whose link is
// attached: by now, or by an earlier call.
func (p *publisher) batch(ctx context.Context, as *attempts) (*azservicebus.Sender, *azservicebus.MessageBatch, error) {
	var last error
	for try := range reopenTries {
		if try > 0 && !sleep.For(ctx, reopenWait) {
			break
		}
		s, err := p.attached(ctx)
		if err == nil {
			var b *azservicebus.MessageBatch
			_, err = as.call(func(ctx context.Context) (err error) {
				b, err = s.NewMessageBatch(ctx, nil)
				return err
			})
			if err == nil {
				return s, b, nil
			}
			p.discard(s)
		}
		last = err
		if ctx.Err() != nil || kindOf(err) != broker.ErrUnavailable {
			break
		}
	}
	return nil, nil, last
}

// attached returns the sender, whose link is attached. The first of its callers has it
// made.
func (p *publisher) attached(ctx context.Context) (*azservicebus.Sender, error) {
	p.mu.Lock()
	if s := p.sender; s != nil {
		p.mu.Unlock()
		return s, nil
	}
	if err := p.late; err != nil {
		p.late = nil
		p.mu.Unlock()
		return nil, err
	}
	a := p.attaching
	if a == nil {
		if p.life.Err() != nil { // nobody waits for another link
			p.mu.Unlock()
			return nil, p.life.Err()
		}
		a = &attaching{done: make(chan struct{})}
		p.attaching = a
		p.closing.Go(func() { p.attach(a) })
	}
	a.waiting++
	p.mu.Unlock()
	select {
	case <-a.done:
		return a.sender, a.err
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	a.waiting--
	return nil, context.Cause(ctx)
}

// attach is one try to make a sender. Its first batch is what makes the SDK attach the
// link.
func (p *publisher) attach(a *attaching) {
	ctx, cancel := context.WithTimeout(p.life, attachBound)
	defer cancel()
	s, err := p.c.client.NewSender(p.topic, nil)
	if err == nil {
		err = within(ctx, p.life, func(ctx context.Context) error {
			_, err := s.NewMessageBatch(ctx, nil)
			return err
		})
	}
	p.mu.Lock()
	if err == nil && p.life.Err() != nil {
		err = p.life.Err() // Close has been here, and has seen no sender
	}
	p.attaching, a.err = nil, err
	if err == nil {
		p.sender, a.sender = s, s
	} else if a.waiting == 0 && kindOf(err) != broker.ErrUnavailable {
		p.late = err
	}
	p.mu.Unlock()
	close(a.done)
	if err != nil && s != nil {
		p.c.closings.bury(s)
	}
}

// discard closes a sender whose link or connection is gone; the next batch makes
// a new one. The SDK itself would go on using the dead one (SB-F-56).
func (p *publisher) discard(s *azservicebus.Sender) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sender != s {
		return
	}
	p.sender = nil
	p.closing.Go(func() { p.c.closings.bury(s) })
}

// Close ends the calls in flight and the link.
func (p *publisher) Close(ctx context.Context) error {
	p.end()
	p.mu.Lock()
	for s := range p.calls {
		s.cancel()
	}
	s := p.sender
	p.sender = nil
	p.mu.Unlock()
	return p.c.closings.do(ctx, "publisher of "+p.topic, func(context.Context) error {
		if s != nil {
			p.c.closings.bury(s)
		}
		p.closing.Wait()
		return nil
	})
}
