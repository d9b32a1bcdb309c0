package dedup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup/internal/relayhub"
)

// PublisherOpener opens the publisher of a topic. Every [broker.Conn] is one.
type PublisherOpener interface {
	OpenPublisher(ctx context.Context, topic string, opts ...broker.PublisherOption) (broker.Publisher, error)
}

// Relays sends the messages of all topics of an outbox, including topics that appear later. It
// creates a [Relay] for a topic when it finds the topic's first message. An idle topic costs no
// query and no goroutine. It is safe for concurrent use.
//
// Each relay opens its publisher when it first needs it, and retries with its Backoff. So a
// missing topic or a broker that is down is reported to ErrorHook, and delays only its own
// messages.
type Relays struct {
	store     OutboxStore
	to        PublisherOpener
	o         RelayOptions
	configure func(topic string, o *RelayOptions) bool

	configuring sync.Mutex // serializes the calls of configure

	mu     sync.Mutex
	relays map[string]*Relay  // nil for a topic that is left out
	wake   func(topic string) // nil unless Run or Drain is in progress
}

// NewRelays returns a relay for all topics of a store. It doesn't connect. The store must come from
// [Open] or from a package of a SQL store, or be an [OutboxWrapper] of such a store, or implement
// [OutboxInspector]. NewRelays panics if store or to is nil.
//
// o has the options of each topic. Its Poll and StopTimeout apply to all topics, and its Listen is
// ignored. configure, if not nil, is called once for each topic, and may change that topic's other
// options. It must not block. If it returns false, the topic's messages are left in the outbox.
// Leave out every topic that has a relay from [NewTransactionalRelay], or that belongs to another
// broker.
func NewRelays(store OutboxStore, to PublisherOpener, o RelayOptions, configure func(topic string, o *RelayOptions) bool) *Relays {
	if store == nil || to == nil {
		panic("dedup: NewRelays without a store or a connection")
	}
	return &Relays{store: store, to: to, o: o, configure: configure, relays: map[string]*Relay{}}
}

// All returns the relays of the topics that were found so far, ordered by topic. Use them for their
// statistics, and don't run them.
func (s *Relays) All() []*Relay {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.DeleteFunc(slices.Collect(maps.Values(s.relays)), func(r *Relay) bool { return r == nil })
	slices.SortFunc(all, func(a, b *Relay) int { return cmp.Compare(a.topic, b.topic) })
	return all
}

// Wake makes Run look for messages of a topic now, unless [RelayOptions].Linger applies. It doesn't
// block.
func (s *Relays) Wake(topic string) {
	s.mu.Lock()
	wake := s.wake
	s.mu.Unlock()
	if wake != nil && topic != "" {
		wake(topic)
	}
}

// relay returns the relay of a topic, or nil if the topic is left out.
func (s *Relays) relay(topic string) *Relay {
	s.configuring.Lock()
	defer s.configuring.Unlock()
	s.mu.Lock()
	r, known := s.relays[topic]
	s.mu.Unlock()
	if known {
		return r
	}
	if o := s.o; s.configure == nil || s.configure(topic, &o) {
		r = newRelay(s.store, topic, nil, o)
		r.lazy = &lazyPublisher{opener: s.to, options: o, lock: make(oneTurn, 1)}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.relays[topic] = r
	return r
}

// begin marks Run or Drain as in progress. It returns the hub that finds the store's topics, and a
// relay that stands for all topics when the store is verified or an error is reported.
func (s *Relays) begin() (*relayhub.Hub, *Relay, error) {
	all := newRelay(s.store, "all topics", nil, s.o)
	hub := all.hub
	if hub == nil {
		inspector, ok := unwrapDB(s.store).(OutboxInspector)
		if !ok {
			return nil, nil, broker.Errorf(broker.ErrUnsupported, nil, "dedup: the topics of store %T can't be listed, because it does not implement OutboxInspector", s.store)
		}
		hub = relayhub.New(inspectedTopics{inspector: inspector})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wake != nil {
		return nil, nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: Run or Drain of these Relays is already in progress")
	}
	s.wake = func(string) {}
	return hub, all, nil
}

// Run works like [Relay.Run] for all topics, and closes the publishers before it returns. A store
// whose topics can't be listed is [broker.ErrUnsupported]. Only one call of Run or Drain may be in
// progress; a second one is [broker.ErrInvalid].
func (s *Relays) Run(ctx context.Context) error {
	hub, all, err := s.begin()
	if err != nil {
		return err
	}
	defer s.end(ctx)
	if err := all.verifyWithRetry(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	all.warnIfUnshared()
	g := newRelayGroup(ctx)
	var mu sync.Mutex
	var stops []func()
	runs := map[*Relay]*relayRun{}
	// find starts the relay of a new topic. From then on, the hub wakes that relay directly.
	find := func(topic string) *relayRun {
		mu.Lock()
		defer mu.Unlock()
		r := s.relay(topic)
		if r != nil && runs[r] == nil && g.ctx.Err() == nil {
			runs[r] = newRelayRun(g, r)
			stops = append(stops, runs[r].watch(hub, s.o.Poll))
			runs[r].wake()
			return nil
		}
		return runs[r]
	}
	s.mu.Lock()
	s.wake = func(topic string) {
		if x := find(topic); x != nil {
			x.wake()
		}
	}
	s.mu.Unlock()
	stop := hub.Subscribe(&relayhub.Subscriber{Poll: max(s.o.Poll, 0), Wake: func(topic string) { find(topic) }, Failed: all.failed})
	<-g.ctx.Done()
	err = g.wait(all.o.StopTimeout)
	mu.Lock()
	stops = append(stops, stop)
	mu.Unlock()
	for _, stop := range stops {
		stop()
	}
	return err
}

// Drain works like [Relay.Drain] for each topic that has messages to send, and closes the
// publishers before it returns. A topic's failure doesn't stop the others. The error joins the
// errors of all topics.
func (s *Relays) Drain(ctx context.Context) (sent int, err error) {
	hub, all, err := s.begin()
	if err != nil {
		return 0, err
	}
	defer s.end(ctx)
	if err := all.verify(ctx); err != nil {
		return 0, err
	}
	topics, err := hub.Store().DueTopics(ctx)
	for _, topic := range topics {
		if r := s.relay(topic); r != nil && ctx.Err() == nil {
			n, failed := r.drain(ctx)
			sent, err = sent+n, errors.Join(err, failed)
		}
	}
	return sent, cmp.Or(err, context.Cause(ctx))
}

// end closes the publishers, and undoes begin.
func (s *Relays) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	for _, r := range s.All() {
		if r.to == nil {
			continue
		}
		if err := r.to.Close(ctx); err != nil {
			r.failed(fmt.Errorf("close the publisher: %w", err))
		}
		r.to = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wake = nil
}

// lazyPublisher is the state with which a relay of [Relays] opens its publisher.
type lazyPublisher struct {
	opener  PublisherOpener
	options RelayOptions // without defaults, some of which depend on the publisher
	lock    oneTurn
}

// connect opens the publisher of a relay of [Relays], unless it is open.
func (r *Relay) connect(ctx context.Context) error {
	if r.lazy == nil {
		return nil
	}
	r.lazy.lock.lock()
	defer r.lazy.lock.unlock()
	if r.to != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, max(r.o.PublishTimeout, 30*time.Second))
	defer cancel()
	to, err := r.lazy.opener.OpenPublisher(ctx, r.topic)
	if err != nil {
		return fmt.Errorf("open the publisher: %w", err)
	}
	o := r.lazy.options.withDefaults(to)
	r.to, r.o.Window, r.o.Margin = to, o.Window, o.Margin
	r.window.Store(int64(o.Window))
	r.health.accepted()
	return nil
}

// inspectedTopics finds the topics of a store that has no hub. Its hub only wakes relays, and
// doesn't call the methods that are missing here.
type inspectedTopics struct {
	relayhub.Store
	inspector OutboxInspector
}

func (i inspectedTopics) DueTopics(ctx context.Context) (topics []string, err error) {
	backlogs, err := i.inspector.OutboxBacklogs(ctx)
	for topic, b := range backlogs {
		if b.Waiting > 0 {
			topics = append(topics, topic)
		}
	}
	return topics, err
}

func (inspectedTopics) HighestSeq(context.Context) (int64, error) { return 0, errors.ErrUnsupported }
