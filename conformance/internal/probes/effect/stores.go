package effect

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/internal/worker"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/conformance/target"
)

// openStores opens the target's dedup stores of each kind that has a claim in one of the
// scenarios. If a kind is unavailable, its claims are recorded as not verifiable or not
// applicable. Set own if a child process will use the stores.
func openStores(ctx context.Context, b *bench.Bench, own bool, scenarios ...string) error {
	for _, kind := range target.StoreKinds() {
		var ids []boundary.Claim
		for _, scenario := range scenarios {
			if hasClaim(kind, scenario) {
				ids = append(ids, effectClaim(kind, scenario))
			}
		}
		if len(ids) == 0 {
			continue
		}
		if kind == target.Position && !b.Target.Exclusive {
			for _, id := range ids {
				b.Conclude(id, bench.Finding{Verdict: report.NotApplicable, Reason: "no consumer owns a sequence of messages on this target, so a message redelivered after a later one would look already applied"})
			}
			continue
		}
		why, err := b.OpenStores(ctx, kind, own)
		if err != nil {
			return err
		}
		if why != "" {
			for _, id := range ids {
				b.Conclude(id, bench.Finding{Verdict: report.NotVerifiable, Reason: why})
			}
		}
	}
	return nil
}

// applyWithLostResponses is like Bench.ApplyEffect, but each store's response is lost. It
// returns an error unless the effect was applied anyway.
func applyWithLostResponses(ctx context.Context, b *bench.Bench, d *broker.Delivery, who string) error {
	b.Effect(d.ID, who+", which gets no response")
	for _, s := range b.Stores {
		lost := s.Guard.LoseAnswer()
		// A slow database may return ErrAgain before there is a response to lose.
		err := s.Apply(ctx, d, lost)
		if err != nil && !errors.Is(err, target.ErrParked) && !errors.Is(err, target.ErrAgain) {
			return fmt.Errorf("%s: %q by %s: %w", s.Label(), d.ID, who, err)
		}
		if !lost() {
			return fmt.Errorf("%s: Guard.LoseAnswer was called, but the store lost no response", s.Label())
		}
		n, countErr := s.Guard.Effects(ctx, d.ID)
		if countErr != nil {
			return countErr
		}
		b.History.Add(report.Store, s.Kind, d.ID, "%s: the response is lost and the effect is %s; the result for %s: %s", s.Name, bench.Applied(n), who, worker.Verdict(err))
		if n == 0 {
			return fmt.Errorf("%s: the effect whose response was dropped is missing", s.Label())
		}
	}
	return nil
}

// answerEffects answers a scenario's claims by counting how often the effect of message id was
// applied, without a store and in each store. what describes the experiment for the evidence.
func answerEffects(ctx context.Context, b *bench.Bench, scenario, id, what string) error {
	n := bench.CheckEffects(b.History.Events())[id]
	b.Conclude(effectClaim("", scenario), bench.Finding{Observed: bench.AnswerForCount(n), Reason: fmt.Sprintf("%s with no store: %s", bench.Applied(n), what)})
	return answerStores(ctx, b, scenario, id, what)
}

// answerStores answers a scenario's claims about dedup stores, by counting the effects of
// message id in each store. If stores of one kind give different answers, it records one that
// differs from the declaration.
func answerStores(ctx context.Context, b *bench.Bench, scenario, id, what string) error {
	type storeFinding struct {
		bench.Finding
		by []string
	}
	all := map[boundary.Claim]*storeFinding{}
	for i := range b.Stores {
		s := &b.Stores[i]
		if !hasClaim(s.Kind, scenario) {
			continue
		}
		claim := effectClaim(s.Kind, scenario)
		n, err := s.Guard.Effects(ctx, id)
		if err != nil {
			return fmt.Errorf("count the effects in %s: %w", s.Label(), err)
		}
		b.History.Add(report.Store, s.Kind, id, "%s: %s", s.Name, bench.Applied(n))
		of := all[claim]
		if of == nil {
			of = &storeFinding{Finding: bench.Finding{Observed: bench.AnswerForCount(n)}}
			all[claim] = of
		}
		if bench.AnswerForCount(n) != b.Target.Boundary.Entries[claim].Declared {
			of.Observed = bench.AnswerForCount(n)
		}
		of.by = append(of.by, fmt.Sprintf("%s by %s", bench.Applied(n), s.Label()))
	}
	for c, of := range all {
		of.Reason = fmt.Sprintf("%s: %s", strings.Join(of.by, ", "), what)
		b.Conclude(c, of.Finding)
	}
	return nil
}
