package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/internal/worker"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/conformance/target"
	"github.com/onceline/onceline/internal/sleep"
)

// Store is a dedup store that a probe has created.
type Store struct {
	target.Store
	Address string
	Remove  func() error
	Guard   target.Guard
}

// Label returns the store's kind and database, for display.
func (s *Store) Label() string { return s.Kind + " on " + s.Name }

// OpenStores creates and opens the target's available dedup stores of one kind. If it opens
// none, why is the reason. Set own if the probe will kill or freeze the process that calls the
// stores, which requires a worker process.
func (b *Bench) OpenStores(ctx context.Context, kind string, own bool) (why string, err error) {
	opened := 0
	for _, s := range b.Target.Stores {
		if s.Kind != kind || s.Spare && opened > 0 {
			continue
		}
		if own && !worker.Ready.Load() {
			return "the store's process can't be killed or frozen here: the program doesn't call RunIfWorker", nil
		}
		made := Store{Store: s}
		made.Address, made.Remove, err = s.Make(ctx)
		if errors.Is(err, target.ErrAbsent) {
			if why == "" {
				why = err.Error()
			}
			continue // another store of this kind may be available
		}
		if err != nil {
			return "", fmt.Errorf("create the store %s: %w", made.Label(), err)
		}
		made.Guard, err = s.Open(ctx, made.Address)
		b.AddStore(made)
		if err != nil {
			return "", fmt.Errorf("open the store %s: %w", made.Label(), err)
		}
		b.History.Add(report.Store, kind, "", "opened on %s", s.Name)
		opened++
	}
	switch {
	case opened > 0:
		return "", nil
	case why == "":
		why = "the target has no store of this kind"
	}
	return why, nil
}

func (b *Bench) storeSpecs() []worker.StoreSpec {
	var specs []worker.StoreSpec
	for _, s := range b.Stores {
		specs = append(specs, worker.StoreSpec{Kind: s.Kind, Name: s.Name, Address: s.Address})
	}
	return specs
}

func (b *Bench) CloseStores() {
	b.mu.Lock()
	stores := b.Stores
	b.mu.Unlock()
	for _, s := range stores {
		if s.Guard != nil {
			if err := s.Guard.Close(); err != nil {
				b.Note("cleanup: close the store %s: %v", s.Label(), err)
			}
		}
		if s.Remove != nil {
			if err := s.Remove(); err != nil {
				b.Note("cleanup: remove the store %s: %v", s.Label(), err)
			}
		}
	}
}

// Apply applies the effect of d through the store. After ErrAgain it retries, until enough
// returns true or worker.RetryFor has passed. enough may be nil.
//
// If the last attempt timed out, the returned error doesn't wrap ErrAgain. A store that is
// merely slow must fail the probe, and not count as having postponed the effect.
func (s Store) Apply(ctx context.Context, d *broker.Delivery, enough func() bool) error {
	for deadline := time.Now().Add(worker.RetryFor); ; {
		err := s.Guard.Apply(ctx, d.Message, d.Position, func(target.Step) {})
		late := time.Now().After(deadline)
		switch {
		case !errors.Is(err, target.ErrAgain), enough != nil && enough():
			return err
		case late && errors.Is(err, context.DeadlineExceeded):
			return Timeoutf("the store still timed out after %s of retries: %v", worker.RetryFor, err)
		case late, !sleep.For(ctx, 20*time.Millisecond):
			return err
		}
	}
}

// ApplyEffect applies the effect of d once without deduplication, and once through each open
// dedup store. If a store returns ErrAgain, it retries without settling the message.
func (b *Bench) ApplyEffect(ctx context.Context, d *broker.Delivery, who string) error {
	b.Effect(d.ID, who)
	for _, s := range b.Stores {
		err := s.Apply(ctx, d, nil)
		if err != nil && !errors.Is(err, target.ErrParked) && !errors.Is(err, target.ErrAgain) {
			return fmt.Errorf("%s: %q by %s: %w", s.Label(), d.ID, who, err)
		}
		b.History.Add(report.Store, s.Kind, d.ID, "%s, called by %s: %s", s.Name, who, worker.Verdict(err))
	}
	return nil
}

// Applied formats how often an effect was applied.
func Applied(n int) string {
	switch n {
	case 0:
		return "never applied"
	case 1:
		return "applied once"
	}
	return fmt.Sprintf("applied %d times", n)
}

// AddStore registers a store, to be closed and removed after the probe.
func (b *Bench) AddStore(s Store) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Stores = append(b.Stores, s)
}
