package otel

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/onceline/onceline/dedup"
)

// The values for the kind argument of [Telemetry.Took]. Each names a type of package dedup that
// deduplicates effects.
const (
	Inbox    = "inbox"
	Position = "position"
	Lease    = "lease"
	Calls    = "calls"
)

// Counted is a source of dedup statistics. [dedup.Inbox], [dedup.Position], [dedup.Lease]
// and [dedup.Calls] implement it.
type Counted interface {
	Consumer() string
	Stats() dedup.Stats
}

type guardKey struct{ kind, consumer string }

// guard holds all registered [Counted] values with the same kind and consumer
// name. Their counts are exported as one sum.
type guard struct {
	attrs attribute.Set
	past  dedup.Stats // the totals of guards that are no longer watched
	live  map[int]Counted
}

// Inbox exports the counts of an inbox until stop is called. The counters keep their totals
// afterwards. Inboxes of the same consumer are added together.
func (t *Telemetry) Inbox(in Counted) (stop func()) { return t.guard(Inbox, in) }

// Position exports the counts of a [dedup.Position], as Inbox does for an inbox.
func (t *Telemetry) Position(p Counted) (stop func()) { return t.guard(Position, p) }

// Lease exports the counts of a [dedup.Lease], as Inbox does for an inbox.
func (t *Telemetry) Lease(l *dedup.Lease) (stop func()) { return t.guard(Lease, l) }

// Calls exports the counts of a [dedup.Calls], as Inbox does for an inbox. At each collection
// it also queries the store for the number of calls that need reconciliation.
func (t *Telemetry) Calls(c *dedup.Calls) (stop func()) {
	stopGuard, stopQuery := t.guard(Calls, c), t.query("calls "+c.Consumer(), openCalls(t, c))
	return func() { stopGuard(); stopQuery() }
}

func (t *Telemetry) guard(kind string, c Counted) (stop func()) {
	key := guardKey{kind, c.Consumer()}
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.guards[key]
	if g == nil {
		g = &guard{attrs: guardAttributes(kind, key.consumer), live: map[int]Counted{}}
		t.guards[key] = g
	}
	id := t.next
	t.next++
	g.live[id] = c
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if _, watched := g.live[id]; watched {
			delete(g.live, id)
			g.past = g.past.Add(finalCounts(c.Stats()))
		}
	}
}

// finalCounts returns s without its gauge, Running. The remaining counters stay
// in the totals after their source is unregistered.
func finalCounts(s dedup.Stats) dedup.Stats {
	s.Running = 0
	return s
}

func guardAttributes(kind, consumer string) attribute.Set {
	return attribute.NewSet(guardKind.String(kind), consumerKey.String(consumer))
}

// Took returns a function that records durations and batch sizes. Use it as the Took
// option of an inbox, a Position, a Lease or Calls. kind is the matching constant of
// this package, and consumer is the consumer's name.
func (t *Telemetry) Took(kind, consumer string) func(messages int, took time.Duration) {
	options := []metric.RecordOption{metric.WithAttributeSet(guardAttributes(kind, consumer))}
	return func(messages int, took time.Duration) {
		ctx := context.Background()
		t.duration.Record(ctx, took.Seconds(), options...)
		t.batch.Record(ctx, int64(messages), options...)
	}
}

// outcomes and decisions map each value of the metric attributes
// onceline.outcome and onceline.decision to its counter in dedup.Stats.
var (
	outcomes = []struct {
		name  string
		value func(*dedup.Stats) uint64
	}{
		{"applied", func(s *dedup.Stats) uint64 { return s.Applied }},
		{"duplicate", func(s *dedup.Stats) uint64 { return s.Duplicate }},
		{"in_flight", func(s *dedup.Stats) uint64 { return s.InFlight }},
		{"failed", func(s *dedup.Stats) uint64 { return s.Failed }},
		{"outside_window", func(s *dedup.Stats) uint64 { return s.OutsideWindow }},
		{"unknown", func(s *dedup.Stats) uint64 { return s.Unknown }},
	}
	decisions = []struct {
		name, reason string
		value        func(*dedup.Decisions) uint64
	}{
		{"ack", "", func(d *dedup.Decisions) uint64 { return d.Acked }},
		{"postpone", "", func(d *dedup.Decisions) uint64 { return d.Postponed }},
		{"retry", "", func(d *dedup.Decisions) uint64 { return d.Retried }},
		{"dead_letter", "outside_window", func(d *dedup.Decisions) uint64 { return d.DeadOutsideWindow }},
		{"dead_letter", "key", func(d *dedup.Decisions) uint64 { return d.DeadKey }},
		{"dead_letter", "poison", func(d *dedup.Decisions) uint64 { return d.DeadPoison }},
		{"dead_letter", "other_request", func(d *dedup.Decisions) uint64 { return d.DeadOtherRequest }},
		{"dead_letter", "chosen", func(d *dedup.Decisions) uint64 { return d.DeadChosen }},
	}
)

// observeGuardsLocked reports the counts of all registered inboxes, Positions,
// Leases and Calls to o.
func (t *Telemetry) observeGuardsLocked(o metric.Observer) {
	for key, g := range t.guards {
		sum := g.past
		window := time.Duration(0)
		for _, c := range g.live {
			sum = sum.Add(c.Stats())
			if w, ok := c.(interface{ Window() time.Duration }); ok {
				window = max(window, w.Window())
			}
		}
		with := metric.WithAttributeSet(g.attrs)
		count := func(c metric.Int64ObservableCounter, n uint64) { o.ObserveInt64(c, int64(n), with) }
		count(t.caught, sum.Duplicate)
		for _, x := range outcomes {
			o.ObserveInt64(t.messages, int64(x.value(&sum)), with, metric.WithAttributes(outcomeKey.String(x.name)))
		}
		for _, d := range decisions {
			if key.kind == Position {
				break // this kind has no handler, and so no decisions
			}
			what := []attribute.KeyValue{decisionKey.String(d.name)}
			if d.reason != "" {
				what = append(what, reasonKey.String(d.reason))
			}
			o.ObserveInt64(t.decisions, int64(d.value(&sum.Decisions)), with, metric.WithAttributes(what...))
		}
		count(t.ambiguous, sum.Ambiguous)
		count(t.retries, sum.Retried)
		o.ObserveInt64(t.running, sum.Running, with)
		if key.kind != Position {
			count(t.late, sum.Late)
			count(t.suspectIDs, sum.SuspectIDs)
		}
		switch key.kind {
		case Position:
			count(t.fenced, sum.Fenced)
		case Lease:
			count(t.stuck, sum.Stuck)
			count(t.leaseLost, sum.LeaseLost)
			count(t.suspected, sum.Suspect)
		case Calls:
			count(t.stuck, sum.Stuck)
			count(t.suspected, sum.Suspect)
			count(t.unresolved, sum.Unresolved)
		}
		if window > 0 {
			o.ObserveFloat64(t.window, window.Seconds(), with)
		}
	}
}
