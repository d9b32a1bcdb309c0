package servicebus

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// A listener receives and deletes in one step. With locks, the SDK would release messages between two
// pulls, and later ones would overtake them (SB-F-53).
//
// So the messages in transit are lost with their link (SB-F-30), and the end of the link must always be
// reported as a gap. The SDK hides that end if a pull has some messages, and attaches again (SB-F-870).
// A listener therefore has a network connection of its own, which ends with the link. With
// the caller's client it requests one message at a time, so a pull that hides an end has lost nothing.

// listenerPull is the most messages that a listener requests at once.
const listenerPull = 128

// listenerSubscription implements listener.Subscription.
type listenerSubscription struct {
	c        *conn
	src      source
	monitor  *driver.Monitor
	mayExist bool
	epoch    driver.Epoch

	links     *links
	link      *link                // never replaced
	ownClient *azservicebus.Client // nil if the connection has the caller's client
	ask       int

	pull    atomic.Pointer[pull]            // nil if no pull is running or waiting to be collected
	rest    []*azservicebus.ReceivedMessage // arrived, but not yet returned; only Receive uses it
	starved *pull                           // the pull that was running while the last Check found a message
}

func (s *listenerSubscription) connect(ctx context.Context, topic *entitySettings) (err error) {
	s.ask = 1
	if s.c.newClient != nil {
		if s.ownClient, s.links.sockets, err = s.c.newClient(); err != nil {
			return err
		}
		s.links.attaches = nil
		s.ask = max(1, min(listenerPull, maxFetchedBytes/max(topic.body, 1)))
	}
	if s.link, err = s.links.get(ctx); err == nil && s.ownClient != nil {
		s.links.sockets.isPinned.Store(true)
	}
	return err
}

func (s *listenerSubscription) attach(ctx context.Context) (closer, error) {
	in, err := cmp.Or(s.ownClient, s.c.client).NewReceiverForSubscription(s.src.topic, s.src.subscription,
		&azservicebus.ReceiverOptions{ReceiveMode: azservicebus.ReceiveModeReceiveAndDelete})
	if err != nil {
		return nil, err
	}
	return in, attachByPeek(ctx, in)
}

func (s *listenerSubscription) receiver() *azservicebus.Receiver {
	return s.link.sdk.(*azservicebus.Receiver)
}

// Receive implements driver.Receiver. A pull outlasts ctx, and the next call collects it.
func (s *listenerSubscription) Receive(ctx context.Context, limit int, out *driver.Batch) error {
	if len(s.rest) == 0 {
		p := s.pull.Load()
		if p == nil {
			p = s.startPull()
		}
		err := p.wait(ctx)
		if !p.finished() && s.link.ctx.Err() == nil {
			return err
		}
		if !p.finished() || p.err != nil {
			return s.lost(cmp.Or(context.Cause(s.link.ctx), err))
		}
		s.pull.Store(nil)
		s.rest = p.ms
	}

	n := min(limit, len(s.rest))
	out.Grow(n)
	for _, m := range s.rest[:n] {
		d, t := out.Add()
		d.Topic = s.src.topic
		fill(&d.Message, m, d.Topic, s.c.opts.trustIDs)
		d.Position.Offset = uint64(sequence(m))
		d.Stored = deref(m.EnqueuedTime)
		t.Epoch = &s.epoch
		t.Ref = m
	}
	clear(s.rest[:n])
	s.rest = s.rest[n:]
	return nil
}

// startPull starts a pull that fails unless it gets messages. The SDK reports most lost links as no
// messages and no error.
func (s *listenerSubscription) startPull() *pull {
	p := new(pull)
	p.call = s.link.start(0, func(ctx context.Context) (err error) {
		p.ms, err = s.receiver().ReceiveMessages(ctx, s.ask, &azservicebus.ReceiveMessagesOptions{TimeAfterFirstMessage: time.Millisecond})
		if len(p.ms) == 0 {
			return cmp.Or(err, errLinkLost)
		}
		return nil
	})
	s.pull.Store(p)
	return p
}

// lost returns the error that makes package listener replace the subscription.
func (s *listenerSubscription) lost(cause error) error {
	return broker.Errorf(broker.ErrNotFound, cause, "link to %s", s.src.subscriptionName())
}

var errStarved = errors.New("the link has stopped delivering")

// Check implements listener.Subscription. Its peek keeps the subscription from becoming idle while the
// program doesn't receive (SB-F-860). It also drops a link whose pull gets nothing although messages wait.
func (s *listenerSubscription) Check(ctx context.Context) error {
	running := s.pull.Load()
	var first lastResult[*azservicebus.ReceivedMessage]
	err := s.link.do(ctx, requestTimeout, func(ctx context.Context) error { return first.set(peekFirst(ctx, s.receiver())) })
	switch {
	case s.link.ctx.Err() != nil:
		return s.lost(context.Cause(s.link.ctx))
	case err != nil:
		return failure(ctx, needs(listenPermission, err), "check the listener's subscription %s", s.src.subscriptionName())
	}

	s.monitor.ReportContact()
	switch {
	case first.get() == nil || running == nil || running.finished():
		s.starved = nil
	case running != s.starved:
		s.starved = running
	default:
		return s.lost(errStarved)
	}
	return nil
}

// Settle implements driver.Receiver. The service has already deleted the messages.
func (s *listenerSubscription) Settle(_ context.Context, ops []driver.Op) {
	for _, op := range ops {
		op.Settlement.Outcome = broker.Outcome{State: broker.Confirmed}
	}
}

func (s *listenerSubscription) As(target any) bool { return s.c.As(target) }

func (s *listenerSubscription) AsDelivery(t *driver.Token, target any) bool {
	p, ok := target.(**azservicebus.ReceivedMessage)
	if ok {
		*p = t.Ref.(*azservicebus.ReceivedMessage)
	}
	return ok
}

// Close implements listener.Subscription. Its error is only about the subscription, because a link
// that can't be closed ends with its connection.
func (s *listenerSubscription) Close(ctx context.Context) error {
	s.epoch.End()
	if s.ownClient != nil {
		s.links.sockets.isPinned.Store(false)
	}
	s.links.end()
	err := s.remove(ctx)
	_ = s.c.closes.do(ctx, "listener of "+s.src.topic, func(ctx context.Context) error {
		s.links.close()
		if s.ownClient == nil {
			return nil
		}
		return closeClient(ctx, s.ownClient, s.links.sockets)
	})
	return err
}
