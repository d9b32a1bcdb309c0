package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/report"
)

// Results returns a copy of the probe's findings and evidence. It returns no findings if the
// probe timed out. It may be called while a stuck probe is still running.
func (b *Bench) Results() (map[boundary.Claim]Finding, report.Evidence) {
	b.mu.Lock()
	defer b.mu.Unlock()
	evidence := report.Evidence{Notes: slices.Clone(b.notes), History: b.History.Events()}
	if b.timedOut {
		return nil, evidence
	}
	return maps.Clone(b.findings), evidence
}

// finalError returns a probe's final error. If ctx has ended, it discards the findings, because
// the probe may have mistaken its own timeout for a missing response or message.
func (b *Bench) finalError(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	b.mu.Lock()
	b.timedOut = true
	b.mu.Unlock()
	if err == nil {
		return context.Cause(ctx)
	}
	return withContextCause(ctx, err)
}

// withContextCause adds the context's cause to err if the context has ended.
func withContextCause(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) {
		return fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return err
}

// Skip records that the claims are not verifiable.
func (b *Bench) Skip(why string, ids ...boundary.Claim) {
	for _, id := range ids {
		b.NotVerifiable(id, "%s", why)
	}
}

// mayOmitRestart reports whether a probe that needs a restart runs without that step. Only the probe
// of settle.final can, and only with "verify --faults", so that no other run gains a claim that may fail.
func (b *Bench) mayOmitRestart(claims []boundary.Claim) bool {
	return b.Instance.ClientSide != nil && slices.Contains(claims, boundary.SettleFinal)
}

// mayOmitNetwork reports whether a probe needs the network only for an optional step.
func mayOmitNetwork(claims []boundary.Claim) bool {
	return slices.Contains(claims, boundary.DeliverLeaseAccuracy) || slices.Contains(claims, boundary.DeliverContract)
}

// SkipForMissingHook records the finding for a target whose Instance lacks the function that the
// probe needs. The claim is not applicable if the adapter declares so, and otherwise not
// verifiable.
func SkipForMissingHook(b *Bench, claim boundary.Claim, why string) {
	if b.Target.Boundary.Entries[claim].Declared == boundary.NotApplicable {
		b.NotApplicable(claim, "%s", why)
	} else {
		b.NotVerifiable(claim, "%s", why)
	}
}

// RunProbe runs a probe within the timeout, on a private instance if it needs one, and
// then closes the bench.
func (b *Bench) RunProbe(ctx context.Context, needs Need, claims []boundary.Claim, run func(context.Context, *Bench) error, timeout time.Duration) error {
	if err := context.Cause(ctx); err != nil {
		return fmt.Errorf("not run: %w", err)
	}
	for _, d := range b.Target.Deviations {
		if report.Verdict(d.Answer) == report.NotVerifiable && slices.Contains(claims, d.Claim) {
			b.Skip(d.Reason, claims...)
			return nil
		}
	}

	overdue := Timeoutf("the probe took longer than %s", timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, overdue)
	defer cancel()
	if needs.Has(NeedLeader) && b.Instance.KillLeader == nil { // checked first, to avoid starting a private instance
		b.Skip("the target is one node, or its nodes can't be killed one by one", claims...)
		return nil
	}
	if b.Target.Private != nil && (needs.Disturbs(b.Instance) || b.Instance.Advance != nil) {
		own, err := b.Target.Private(ctx)
		if err != nil {
			return fmt.Errorf("start an instance for this probe: %w", err)
		}
		b.Instance, b.Commits = own, new(sync.RWMutex)
		defer func() {
			end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
			defer cancel()
			if err := CloseInstance(end, own); err != nil {
				b.Note("cleanup: %v", err)
			}
		}()
	}
	switch {
	case needs.Has(NeedFault) && b.Instance.Inject == nil:
		b.Skip(NoFaults(b.Instance), claims...)
		return nil
	case needs.Has(NeedCut) && b.Instance.Inject == nil && b.Instance.Cut == nil:
		b.Skip("the target has no fault points, and its connections can't be cut", claims...)
		return nil
	case needs.Has(NeedLoss) && b.Instance.Inject == nil && (b.Instance.Cut == nil || b.Instance.Network == nil):
		b.Skip("the target has no fault points, and its connections can't be silenced and cut", claims...)
		return nil
	case needs.Has(NeedNetwork) && b.Instance.Network == nil && !mayOmitNetwork(claims):
		b.Skip("the target's network can't be silenced", claims...)
		return nil
	case needs.Has(NeedRestart) && b.Instance.Restart == nil && !b.mayOmitRestart(claims):
		b.Skip("the target can't be restarted", claims...)
		return nil
	case needs.Has(NeedKill) && b.Instance.Kill == nil:
		b.Skip("the target can't be killed", claims...)
		return nil
	}
	start := time.Now()
	defer func() {
		b.Took = time.Since(start) // without the cleanup
		b.close()
	}()
	done := make(chan error, 1)
	go func() {
		defer func() {
			if v := recover(); v != nil {
				done <- fmt.Errorf("the probe panicked: %v", v)
			}
		}()
		done <- run(ctx, b)
	}()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		// Give the probe time to notice its context. Abandon it if it is stuck in an adapter.
		select {
		case err = <-done:
		case <-time.After(10 * time.Second):
			return b.finalError(ctx, fmt.Errorf("the probe is still stuck 10 s after its context ended: %w", context.Cause(ctx)))
		}
	}
	err = b.blameOverrun(b.finalError(ctx, err))
	if IsUnverifiable(err) && ctx.Err() == nil {
		b.skipUnanswered(err, claims)
		return nil
	}
	// If the timeout is shorter than four leases or sessions, which a probe may have to wait
	// for, suggest a longer one.
	if held := max(b.Target.Lease, b.Target.Session); errors.Is(err, overdue) && b.Instance.Advance == nil && timeout < 4*held {
		return fmt.Errorf("%w; this broker's lease or session lasts %s, so the probe may need a timeout of %s", err, held, 10*held)
	}
	return err
}
