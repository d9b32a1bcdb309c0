package verify

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/cmd/onceline/targets"
	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
)

func TestOnlyOpenAnswersAndThoseOfTheBaselineAreAccepted(t *testing.T) {
	t.Parallel()
	const claim = boundary.SettleAnswer // the emulator's answer is Confirmed
	for name, c := range map[string]struct {
		allowed, before boundary.Answer
		strict          bool
		want            report.Verdict
	}{
		"an open answer":                       {allowed: boundary.Confirmed, want: report.Deviates},
		"an open answer of an embedded target": {allowed: boundary.Confirmed, strict: true, want: report.Stronger},
		"the baseline's answer":                {before: boundary.Confirmed, want: report.Deviates},
		"a third answer":                       {allowed: boundary.None, before: boundary.InOrder, want: report.Stronger},
	} {
		ts := []conformance.Target{targets.SQSStandard()}
		ts[0].Boundary.Entries[claim] = boundary.Entry{Declared: boundary.Sent, Allowed: []boundary.Answer{c.allowed}}
		if !c.strict {
			acceptOpenAnswers(&ts[0])
		}
		// The baseline's release declared its answer.
		baseline{ts[0].Name: {{Claim: string(claim), Declared: string(c.before), Observed: string(c.before)}}}.acceptAnswers(ts)
		r, err := conformance.RunAll(t.Context(), ts, conformance.Options{Claims: []string{string(claim)}})
		if err != nil {
			t.Fatal(err)
		}
		if f := r.Targets[0].Findings[0]; f.Verdict != c.want {
			t.Errorf("%s: %s, want %s: %s", name, f.Verdict, c.want, f.Reason)
		}
	}
}

func TestBaselineAcceptsOnlyItsOwnErrors(t *testing.T) {
	t.Parallel()
	failed := report.Finding{Verdict: report.Failed, Reason: "HTTP 400"}
	answered := report.Finding{Verdict: report.Failed, Declared: "not-applicable", Observed: "once"}
	for name, c := range map[string]struct {
		before, now report.Finding
		want        report.Verdict
	}{
		"an old error":                  {failed, failed, report.NotVerifiable},
		"an error that was accepted":    {report.Finding{Verdict: report.NotVerifiable, Reason: sameFailure + "HTTP 400"}, failed, report.NotVerifiable},
		"an error that only warned":     {report.Finding{Verdict: report.NotVerifiable, Reason: newFailure + "HTTP 400"}, failed, report.NotVerifiable},
		"an error after an answer":      {report.Finding{Verdict: report.Equal, Observed: "once"}, failed, report.Failed},
		"an error after a skip":         {report.Finding{Verdict: report.NotVerifiable}, failed, report.Failed},
		"an error after a busy machine": {report.Finding{Verdict: report.Failed, Reason: conformance.TooBusy}, failed, report.Failed},
		"a difference after an error":   {failed, report.Finding{Verdict: report.Weaker, Observed: "lost"}, report.Weaker},
		"an old answer, not applicable": {answered, answered, report.Deviates},
		"a new answer, not applicable":  {failed, answered, report.Failed},
		"an error of an untested claim": {report.Finding{Claim: "another", Verdict: report.Failed}, failed, report.Failed},
	} {
		r := &report.Report{Targets: []report.Target{{Name: "sqs", Findings: []report.Finding{c.now}}}}
		baseline{"sqs": {c.before}}.acceptErrors(r)
		if got := r.Targets[0].Findings[0].Verdict; got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestOnlyNewlyTestedClaimsWarn(t *testing.T) {
	t.Parallel()
	skipped, weaker := report.Finding{Verdict: report.NotVerifiable}, report.Finding{Verdict: report.Weaker, Observed: "lost"}
	for name, c := range map[string]struct {
		before, now report.Finding
		want        report.Verdict
	}{
		"a new difference":            {skipped, weaker, report.Deviates},
		"a new error":                 {skipped, report.Finding{Verdict: report.Failed}, report.NotVerifiable},
		"a new answer as declared":    {skipped, report.Finding{Verdict: report.Equal, Observed: "once"}, report.Equal},
		"a changed answer":            {report.Finding{Verdict: report.Equal, Observed: "once"}, weaker, report.Weaker},
		"a difference after an error": {report.Finding{Verdict: report.NotVerifiable, Reason: sameFailure}, weaker, report.Weaker},
	} {
		r := &report.Report{Targets: []report.Target{{Name: "sqs", Findings: []report.Finding{c.now}}}}
		var warnings strings.Builder
		baseline{"sqs": {c.before}}.acceptNewClaims(r, true, &warnings)
		if got := r.Targets[0].Findings[0].Verdict; got != c.want || (warnings.Len() > 0) != (got != c.now.Verdict) {
			t.Errorf("%s: %s, want %s; warnings: %q", name, got, c.want, warnings.String())
		}
	}
}

func TestRecentClaimThatTheBaselineLacksOnlyWarns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		base  baseline
		fails bool
	}{
		"no baseline":                  {nil, true},
		"a baseline without the claim": {baseline{"sqs": {{Claim: "old", Verdict: report.Equal}}}, false},
		"a baseline with the claim":    {baseline{"sqs": {{Claim: "deliver.contract", Verdict: report.Equal}}}, true},
	} {
		r := &report.Report{Targets: []report.Target{{Name: "sqs", Findings: []report.Finding{
			{Claim: "deliver.contract", Verdict: report.Weaker, Observed: "wrong"}, {Claim: "deliver.contract", Verdict: report.Failed},
		}}}}
		var warnings strings.Builder
		c.base.acceptNewClaims(r, false, &warnings)
		for _, f := range r.Targets[0].Findings {
			if f.Verdict.Fails() != c.fails || (warnings.Len() == 0) != c.fails {
				t.Errorf("%s: %s; warnings: %q", name, f.Verdict, warnings.String())
			}
		}
	}
}

func TestBugIsPrintedEvenIfTheBaselineHasIt(t *testing.T) {
	t.Parallel()
	const claim = "deliver.contract"
	before := []report.Finding{{Claim: claim, Observed: "wrong", Reason: "BUG: a title\nan old event"}}
	r := &report.Report{Targets: []report.Target{
		{Name: "sqs", Findings: []report.Finding{{Claim: claim, Observed: "wrong", Verdict: report.Deviates, Reason: "a rule (" + sameAnswer + ")"}}},
		{Name: "nats", Findings: []report.Finding{{Claim: claim, Observed: "kept", Verdict: report.Equal}}},
	}}
	baseline{"sqs": before, "nats": before}.markAcceptedBugs(r)

	for _, o := range []Options{{}, {Matrix: true}, {JSON: true}} {
		o.Out = t.TempDir()
		var out strings.Builder
		if err := o.show(&out, &out, r); err != nil {
			t.Fatal(err)
		}
		got := strings.TrimPrefix(out.String(), "onceline: ")
		if !strings.HasPrefix(got, "sqs: BUG: a title\n    Observed: a rule") || strings.Contains(got, "nats: BUG") {
			t.Errorf("matrix %v, JSON %v:\n%s", o.Matrix, o.JSON, got)
		}
	}
}

func TestAnotherRevisionMayTestMoreThanItsBaseline(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := report.WriteAll(dir, &report.Report{Revision: "old"}); err != nil {
		t.Fatal(err)
	}
	for revision, want := range map[string]bool{"old": false, "new": true} {
		o := Options{URLs: []string{"unused"}, Baseline: filepath.Join(dir, "report.json"), Revision: revision}
		if _, testsMore, err := o.readBaseline(t.Context(), nil, io.Discard); err != nil || testsMore != want {
			t.Errorf("revision %s: %v, %v", revision, testsMore, err)
		}
	}
}
