package onceline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/sleep"
)

// WaitIdle is for tests. It returns nil once the services run, all their groups are subscribed, and
// every event is done or dead. That includes the events that handlers publish, delayed events and
// retries. Pass all replicas of all services that take part, and publish nothing during the call.
// Call it before the first event too, because most brokers give a group only later events.
//
// If ctx ends first, the error wraps its cause and names the work that is left. If a service has
// stopped, the error is [broker.ErrClosed], and wraps the error that [Service.Run] has returned.
//
// Pub/Sub and RabbitMQ queues can't show that a group has received everything. There WaitIdle may miss
// a message that none of the services has sent, or that goes to a group with [IDFrom].
func WaitIdle(ctx context.Context, services ...*Service) error {
	if len(services) == 0 || slices.Contains(services, nil) {
		return invalidf("onceline: WaitIdle needs at least one service, and none may be nil")
	}

	w := idleWait{services: services, received: map[arrival]bool{}}
	var work error
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		err := w.check(ctx)
		if err == nil {
			return nil
		}
		if errors.Is(err, errServiceStopped) {
			return broker.Errorf(broker.ErrClosed, err, "onceline: wait until the services are idle")
		}
		if work == nil || ctx.Err() == nil { // otherwise err may only repeat the cause
			work = err
		}

		if !sleep.For(ctx, pause) {
			return fmt.Errorf("onceline: the services are not idle: %v: %w", work, context.Cause(ctx))
		}
	}
}

var errServiceStopped = errors.New("a service has stopped")

// idleWait is the state of a call of [WaitIdle].
type idleWait struct {
	services []*Service
	received map[arrival]bool
}

// arrival names an event that a group has applied or stored.
type arrival struct {
	group *group
	id    string
}

// check returns an error that describes some work that is left, or nil. While no handler runs, events
// only move from an outbox to the broker, and from there to a table. A search in that order can't
// miss one.
func (w *idleWait) check(ctx context.Context) error {
	for _, s := range w.services {
		if err := cmp.Or(s.checkRunning(), s.checkSubscribed()); err != nil {
			return err
		}
	}
	before, err := w.countAttempts()
	if err != nil {
		return err
	}

	for _, checkPlace := range []func(context.Context, *Service) error{checkOutboxEmpty, w.checkBrokerEmpty, checkTableEmpty} {
		for _, s := range w.services {
			if err := checkPlace(ctx, s); err != nil {
				return err
			}
		}
	}

	after, err := w.countAttempts()
	if err == nil && after != before {
		return errors.New("handlers keep running")
	}
	return err
}

// checkRunning returns an error unless Run is in progress, and has set up all topics. The service's
// topics and groups no longer change then.
func (s *Service) checkRunning() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.invalid != nil:
		return errors.Join(errServiceStopped, s.invalid)
	case s.runErr != nil:
		return fmt.Errorf("%w: %w", errServiceStopped, s.runErr)
	case s.closed, s.hasRun:
		return errServiceStopped
	case s.stop == nil:
		return errors.New("a service's Run has not been called")
	case s.stopping.Err() != nil: // the next check may find the error of Run
		return errors.New("a service is stopping")
	}

	for name, t := range s.topics {
		select {
		case <-t.ensured:
		default:
			return fmt.Errorf("topic %s is not set up", name)
		}
	}
	return nil
}

// countAttempts returns the number of attempts so far, or an error if an event is being handled.
func (w *idleWait) countAttempts() (total uint64, err error) {
	for _, s := range w.services {
		for _, t := range s.topics {
			for _, g := range t.groups {
				attempts, isBusy := g.engine.Activity()
				if isBusy {
					return 0, fmt.Errorf("%s is handling an event", g.Consumer())
				}
				total += attempts
			}
		}
	}
	return total, nil
}

func checkOutboxEmpty(ctx context.Context, s *Service) error {
	backlogs, err := s.db.OutboxBacklogs(ctx)
	for name := range s.topics {
		if b := backlogs[name]; b.Waiting+b.Delayed+b.Held+b.Parked > 0 {
			return fmt.Errorf("the outbox of %s has %s", name, b)
		}
	}
	return err
}

func checkTableEmpty(ctx context.Context, s *Service) error {
	counts, err := s.table.Counts(ctx)
	for _, c := range counts {
		t := s.topics[c.Topic]
		isHandled := t != nil && slices.ContainsFunc(t.groups, func(g *group) bool { return g.name == c.Group })
		if isHandled && c.Retrying+c.Blocked > 0 {
			return fmt.Errorf("%s/%s has %d retrying and %d blocked events", c.Topic, c.Group, c.Retrying, c.Blocked)
		}
	}
	return err
}

func (w *idleWait) checkBrokerEmpty(ctx context.Context, s *Service) error {
	conn, _ := s.link.current()
	for _, t := range s.topics {
		for _, g := range t.groups {
			live := g.entity
			live.DeadLetter = ""
			b, err := broker.BacklogOf(ctx, conn, live)
			if err != nil && !errors.Is(err, broker.ErrUnsupported) && !errors.Is(err, broker.ErrUnauthorized) {
				return err
			}
			if n := b.Waiting.Value + b.InFlight.Value; n > 0 {
				return fmt.Errorf("the broker has %d messages for %s", n, g.Consumer())
			}

			if b.Waiting.Trust != broker.Exact && g.router.idFrom == nil {
				if err := w.checkReceived(ctx, s, g); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkReceived returns an error if a group of s lacks an event that one of the services has sent.
func (w *idleWait) checkReceived(ctx context.Context, s *Service, g *group) error {
	for _, producer := range w.services {
		if producer.link.profile.Identity != s.link.profile.Identity {
			continue
		}
		for _, e := range slices.Backward(producer.sent.all()) {
			if e.topic != g.entity.Topic || time.Since(e.at) >= s.db.Window() || w.received[arrival{g, e.id}] {
				continue
			}

			found, err := s.table.Lookup(ctx, e.id, []string{g.Consumer()})
			if err != nil {
				return err
			}
			if len(found) == 0 {
				return fmt.Errorf("event %q was sent, but has not reached %s", e.id, g.Consumer())
			}
			w.received[arrival{g, e.id}] = true
		}
	}
	return nil
}
