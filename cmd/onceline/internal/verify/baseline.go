package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
)

// baseline has the findings of an earlier run, by the target's name. A nil baseline accepts
// nothing.
type baseline map[string][]report.Finding

const (
	sameAnswer = "the baseline has this answer too"
	// sameFailure is the prefix of the reason of a finding whose probe also failed in the
	// baseline. Such a finding counts as a failure if its report becomes the next baseline.
	sameFailure = "the probe failed, as in the baseline: "
	// newFailure is like sameFailure, for a probe that the baseline did not run.
	newFailure = "the probe failed, and the baseline did not test this claim: "
	newAnswer  = "the baseline did not test this claim"
)

// readBaseline reads the report of --baseline. It must have findings for every target of ts.
// addsFaults is true if this run has --faults and the baseline's run did not.
func (f *Options) readBaseline(ctx context.Context, ts []conformance.Target, stderr io.Writer) (_ baseline, addsFaults bool, _ error) {
	switch {
	case f.Baseline == "":
		return nil, false, nil
	case len(f.URLs) == 0:
		return nil, false, errors.New("--baseline needs --target: give both")
	}
	file, err := cli.OpenFile(ctx, f.Baseline)
	if err != nil {
		return nil, false, cli.Failed(fmt.Errorf("--baseline: %w", err))
	}
	defer file.Close()
	r, err := report.ReadJSON(cli.InterruptibleReader(ctx, file))
	if err != nil {
		return nil, false, cli.Failed(fmt.Errorf("--baseline %s: want the report.json of an earlier run: %w", f.Baseline, err))
	}

	b := baseline{}
	var names []string
	for _, t := range r.Targets {
		b[t.Name] = t.Findings
		names = append(names, t.Name)
	}
	for _, t := range ts {
		switch findings, ok := b[t.Name]; {
		case !ok:
			return nil, false, fmt.Errorf("--baseline %s has no target %s; it has: %s", f.Baseline, t.Name, strings.Join(names, ", "))
		case len(findings) == 0:
			return nil, false, fmt.Errorf("--baseline %s has no answers of %s, because that run didn't test it", f.Baseline, t.Name)
		}
	}

	if sameFile(f.Baseline, filepath.Join(f.Out, "report.json")) {
		fmt.Fprintf(stderr, "onceline: warning: this run overwrites its baseline, so the next run accepts whatever this one finds; keep the baseline outside %s\n", f.Out)
	}
	return b, f.Faults && !strings.Contains(r.Command, " --target URL --faults"), nil
}

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// acceptAnswers makes the baseline's answers known deviations of ts.
func (b baseline) acceptAnswers(ts []conformance.Target) {
	for i := range ts {
		for _, f := range b[ts[i].Name] {
			if f.Observed != "" && f.Observed != f.Declared {
				d := conformance.Deviation{Claim: boundary.Claim(f.Claim), Answer: boundary.Answer(f.Observed), Reason: sameAnswer}
				ts[i].Deviations = append(ts[i].Deviations, d)
			}
		}
	}
}

// acceptErrors changes the verdicts of the errors in r that the baseline has too.
func (b baseline) acceptErrors(r *report.Report) {
	for _, t := range r.Targets {
		for i := range t.Findings {
			now := &t.Findings[i]
			at := slices.IndexFunc(b[t.Name], func(f report.Finding) bool { return f.Claim == now.Claim })
			if now.Verdict != report.Failed || at < 0 {
				continue
			}
			switch before := b[t.Name][at]; {
			case now.Observed != before.Observed:
			case now.Observed != "": // an answer to a claim that is declared as not applicable
				now.Verdict = report.Deviates
				now.Reason += " (" + sameAnswer + ")"
			case probeFailed(before):
				now.Verdict = report.NotVerifiable
				now.Reason = sameFailure + now.Reason
			}
		}
	}
}

// acceptNewClaims turns the failures of claims that the baseline did not test into warnings, so
// that adding --faults fails no build.
func (b baseline) acceptNewClaims(r *report.Report, stderr io.Writer) {
	for _, t := range r.Targets {
		for i := range t.Findings {
			now := &t.Findings[i]
			if !now.Verdict.Fails() || b.tested(t.Name, now.Claim) {
				continue
			}
			if now.Observed == "" {
				now.Verdict = report.NotVerifiable
				now.Reason = newFailure + now.Reason
				fmt.Fprintf(stderr, "onceline: warning: %s %s: the probe failed, but %s\n", t.Name, now.Claim, newAnswer)
				continue
			}
			now.Verdict = report.Deviates
			now.Reason += " (" + newAnswer + ")"
			fmt.Fprintf(stderr, "onceline: warning: %s %s: %s, declared %s, but %s\n", t.Name, now.Claim, now.Observed, now.Declared, newAnswer)
		}
	}
}

// tested reports whether the baseline ran the probe of a claim on a target.
func (b baseline) tested(target, claim string) bool {
	return slices.ContainsFunc(b[target], func(f report.Finding) bool {
		return f.Claim == claim && (f.Verdict != report.NotVerifiable || probeFailed(f))
	})
}

// probeFailed reports whether f's probe failed for another reason than a busy machine.
func probeFailed(f report.Finding) bool {
	reason, wasNew := strings.CutPrefix(f.Reason, newFailure)
	failed := f.Verdict == report.Failed || wasNew
	return failed && !strings.HasPrefix(reason, conformance.TooBusy) || strings.HasPrefix(reason, sameFailure)
}
