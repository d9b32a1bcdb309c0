package onceline

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/onceline/onceline/broker"
	brokerotel "github.com/onceline/onceline/broker/otel"
	"github.com/onceline/onceline/dedup"
	dedupotel "github.com/onceline/onceline/dedup/otel"
	"github.com/onceline/onceline/internal/failed"
)

// collectTimeout limits the query of one collection of metrics. It is below Prometheus's timeout.
const collectTimeout = 4 * time.Second

type telemetry struct {
	brokers *brokerotel.Telemetry
	stores  *dedupotel.Telemetry
	meter   metric.Meter
}

func newTelemetry(scheme string, hook func(error)) (*telemetry, error) {
	brokers, err := brokerotel.New(scheme)
	if err != nil {
		return nil, err
	}
	stores, err := dedupotel.New(dedupotel.WithErrorHook(hook))
	if err != nil {
		return nil, err
	}
	return &telemetry{brokers, stores, otel.Meter("github.com/onceline/onceline")}, nil
}

// registerMetrics exports the metrics of the stores until the service is closed, and those of the
// table of failed messages until unregister is called.
func (s *Service) registerMetrics(groups []*group) (unregister func(), err error) {
	stores, meter := s.telemetry.stores, s.telemetry.meter
	stores.Relays(s.relays)
	stores.Outboxes(s.db)
	stores.Partitions("onceline", s.db)
	for _, g := range groups {
		stores.Inbox(&g.stats)
	}
	dead, err1 := meter.Int64ObservableGauge("onceline.dead_letter.messages", metric.WithUnit("{message}"), metric.WithDescription("Number of dead letters."))
	waiting, err2 := meter.Int64ObservableGauge("onceline.retry.messages", metric.WithUnit("{message}"),
		metric.WithDescription("Number of stored messages that wait for their next attempt, or for an earlier message of their key."))
	up, err3 := meter.Int64ObservableGauge("onceline.backlog.up", metric.WithDescription("1 if the last query for a backlog succeeded, otherwise 0."))
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	registration, err := meter.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		for _, g := range groups {
			select {
			case <-s.topics[g.entity.Topic].ensured: // WatchBacklog has taken over
			default:
				o.ObserveInt64(up, 0, groupAttributes(g.entity.Topic, g.name))
			}
		}
		counts, err := s.countStored(ctx, groups)
		if err != nil { // returning it would fail the export of all metrics
			s.config.ErrorHook(fmt.Errorf("count the failed messages: %w", err))
		}
		for _, c := range counts {
			group := groupAttributes(c.Topic, c.Group)
			o.ObserveInt64(dead, c.Dead, group)
			o.ObserveInt64(waiting, c.Retrying, group, metric.WithAttributes(attribute.String("onceline.state", "retrying")))
			o.ObserveInt64(waiting, c.Blocked, group, metric.WithAttributes(attribute.String("onceline.state", "blocked")))
		}
		return nil
	}, dead, waiting, up)
	return func() { s.report(registration.Unregister()) }, err
}

func groupAttributes(topic, group string) metric.MeasurementOption {
	return metric.WithAttributes(attribute.String("messaging.destination.name", topic), attribute.String("onceline.group", group))
}

// countStored returns the counts of the table by consumer, with zeros for groups without rows.
func (s *Service) countStored(ctx context.Context, groups []*group) (map[string]failed.GroupCount, error) {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	stored, err := s.table.Counts(ctx)
	if err != nil {
		return nil, err
	}
	counts := map[string]failed.GroupCount{}
	for _, g := range groups {
		counts[g.consumer] = failed.GroupCount{Topic: g.entity.Topic, Group: g.name}
	}
	for _, c := range stored {
		counts[failed.Consumer(c.Topic, c.Group)] = c
	}
	return counts, nil
}

// groupStats presents the inboxes of a group as one. It implements [dedupotel.Counted].
type groupStats struct {
	direct, stored, adding *dedup.Inbox[*sql.Tx]

	applied, postponed, retried, poisoned, exhausted atomic.Uint64
}

func (s *groupStats) countSuccess(a *attempt) {
	if a.runs > 0 { // otherwise the message was a copy
		s.applied.Add(1)
	}
}

func (s *groupStats) countDeadLetter(err error) {
	if broker.IsPoison(err) {
		s.poisoned.Add(1)
	} else {
		s.exhausted.Add(1)
	}
}

func (s *groupStats) Consumer() string { return s.direct.Consumer() }

func (s *groupStats) Stats() dedup.Stats {
	adding := s.adding.Stats()
	sum := s.direct.Stats().Add(s.stored.Stats()).Add(adding)
	// The inboxes count a message as applied if it was only stored, and as in flight if it waits for its key.
	sum.Applied, sum.InFlight = s.applied.Load(), adding.InFlight
	d := dedup.Decisions{Acked: sum.Applied + sum.Duplicate, Postponed: s.postponed.Load(), Retried: s.retried.Load(), DeadPoison: s.poisoned.Load(), DeadChosen: s.exhausted.Load()}
	sum.Decisions, sum.Failed = d, d.Retried+d.DeadPoison+d.DeadChosen
	return sum
}
