package otel

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// relays holds the registered relays of one topic, whose counts are exported as
// one sum.
type relays struct {
	past dedup.RelayStats // the totals of relays that are no longer watched
	live map[int]*dedup.Relay
}

// Relay exports the counts of a relay until stop is called. The counters keep their totals
// afterwards.
func (t *Telemetry) Relay(r *dedup.Relay) (stop func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.relays[r.Topic()]
	if all == nil {
		all = &relays{live: map[int]*dedup.Relay{}}
		t.relays[r.Topic()] = all
	}
	id := t.next
	t.next++
	all.live[id] = r
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if all.live[id] != nil {
			delete(all.live, id)
			all.past = all.past.Add(r.Stats())
		}
	}
}

// Relays works like [Telemetry.Relay] for each topic of s, including the topics that appear later.
func (t *Telemetry) Relays(s *dedup.Relays) (stop func()) {
	var mu sync.Mutex
	stops, stopped := map[*dedup.Relay]func(){}, false
	watchNew := func() {
		for _, r := range s.All() {
			if stops[r] == nil && !stopped {
				stops[r] = t.Relay(r)
			}
		}
	}
	stopQuery := t.query(fmt.Sprintf("relays %p", s), func(context.Context) (func(metric.Observer), error) {
		mu.Lock()
		defer mu.Unlock()
		watchNew()
		return nil, nil
	})
	return func() {
		stopQuery()
		mu.Lock()
		defer mu.Unlock()
		watchNew()
		stopped = true
		for _, stop := range stops {
			stop()
		}
	}
}

// Published returns a function that records metrics for each Publish call of a topic's relay.
// Use it as [dedup.RelayOptions].Published.
func (t *Telemetry) Published(topic string) func(dedup.RelayPublish) {
	options := []metric.RecordOption{metric.WithAttributes(destination(topic))}
	return func(p dedup.RelayPublish) {
		ctx := context.Background()
		t.publishDuration.Record(ctx, p.Took.Seconds(), options...)
		if p.Retried > 0 {
			t.retryAge.Record(ctx, p.RetryAge.Seconds(), options...)
		}
	}
}

// topicPublishers describes the publishers of one topic that
// [Telemetry.Publisher] has wrapped: how many are open, and the broker's dedup
// window.
type topicPublishers struct {
	n      int
	window time.Duration
}

// Publisher wraps p to export the age of the messages that it sends to a topic, and the
// broker's dedup window. A retry that is older than the window is stored as a second message.
// Closing the returned publisher ends the export.
//
// The age counts from Message.Time, which the first attempt sets and retries keep. If Time is
// the time of a business event, as in an outbox, the age doesn't measure retries. Put
// [broker.Retry] around the returned publisher, so that every attempt is measured.
func (t *Telemetry) Publisher(p broker.Publisher, topic string) broker.Publisher {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.windows[topic]
	if w == nil {
		w = &topicPublishers{}
		t.windows[topic] = w
	}
	w.n++
	w.window = p.Limits().Window
	return &publisher{Publisher: p, t: t, topic: topic, options: []metric.RecordOption{metric.WithAttributes(destination(topic))}}
}

type publisher struct {
	broker.Publisher
	t       *Telemetry
	topic   string
	options []metric.RecordOption
	closed  bool // guarded by t.mu
}

// Now returns the time of the wrapped publisher's clock, or the real time if it
// has none. Outer wrappers can then use the same clock.
func (p *publisher) Now() time.Time {
	if c, ok := p.Publisher.(interface{ Now() time.Time }); ok {
		return c.Now()
	}
	return time.Now()
}

// Publish implements [broker.Publisher].
func (p *publisher) Publish(ctx context.Context, msgs ...broker.Message) ([]broker.Receipt, error) {
	if len(msgs) > 0 {
		now, oldest := p.Now(), time.Duration(0)
		for i := range msgs {
			if !msgs[i].Time.IsZero() {
				oldest = max(oldest, now.Sub(msgs[i].Time))
			}
		}
		p.t.publishAge.Record(ctx, oldest.Seconds(), p.options...)
	}
	return p.Publisher.Publish(ctx, msgs...)
}

// Close implements [broker.Publisher].
func (p *publisher) Close(ctx context.Context) error {
	p.t.mu.Lock()
	if !p.closed {
		p.closed = true
		p.t.windows[p.topic].n--
	}
	p.t.mu.Unlock()
	return p.Publisher.Close(ctx)
}

// group counts the rebalances and partition changes of a consumer group.
type group struct{ sessions, gained, lost int64 }

// Rebalances returns an option for OpenReceiver that counts the rebalances of the
// subscription's consumer group, and the partitions gained and lost. It uses
// [broker.WatchAssignment], so it works only with Kafka's consumer groups. Call it once for
// each receiver.
func (t *Telemetry) Rebalances(subscription string) broker.ReceiverOption {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[subscription]
	if g == nil {
		g = &group{}
		t.groups[subscription] = g
	}
	return broker.WatchAssignment(func(a broker.Assignment) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if a.Began {
			g.sessions++
		}
		g.gained += int64(a.Gained)
		g.lost += int64(a.Lost)
	})
}

// observeTopicsLocked reports the metrics of relays, publishers and consumer
// groups to o.
func (t *Telemetry) observeTopicsLocked(o metric.Observer) {
	for topic, all := range t.relays {
		sum, window := all.past, time.Duration(0)
		for _, r := range all.live {
			sum, window = sum.Add(r.Stats()), max(window, r.Window())
		}
		name := metric.WithAttributes(destination(topic))
		for _, v := range []struct {
			name string
			n    uint64
		}{{"stored", sum.Stored}, {"duplicate", sum.Duplicate}, {"accepted", sum.Accepted}, {"refused", sum.Refused}, {"unknown", sum.Unknown}} {
			o.ObserveInt64(t.relayed, int64(v.n), name, metric.WithAttributes(verdictKey.String(v.name)))
		}
		o.ObserveInt64(t.stopped, int64(sum.Held), name, metric.WithAttributes(stateKey.String("held")))
		o.ObserveInt64(t.stopped, int64(sum.Parked), name, metric.WithAttributes(stateKey.String("parked")))
		o.ObserveInt64(t.publishes, int64(sum.Publishes), name)
		o.ObserveInt64(t.relayErrors, int64(sum.Errors), name)
		if window > 0 {
			o.ObserveFloat64(t.relayWindow, window.Seconds(), name)
		}
	}
	for topic, w := range t.windows {
		if w.n > 0 && w.window > 0 {
			o.ObserveFloat64(t.publishWindow, w.window.Seconds(), metric.WithAttributes(destination(topic)))
		}
	}
	for subscription, g := range t.groups {
		name := metric.WithAttributes(destination(subscription))
		o.ObserveInt64(t.rebalances, g.sessions, name)
		o.ObserveInt64(t.gained, g.gained, name)
		o.ObserveInt64(t.lost, g.lost, name)
	}
}
