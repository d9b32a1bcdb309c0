package conformance

import (
	"go/parser"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/internal/probes/deliver"
	"github.com/onceline/onceline/conformance/internal/probes/publish"
	"github.com/onceline/onceline/conformance/report"
)

func TestBugsRankBelowTheirCorrectAnswers(t *testing.T) {
	for _, c := range catalogue {
		for wrong := range strings.FieldsSeq(bugs[c.ID].wrong) {
			if rank := c.rank(boundary.Answer(wrong)); rank < 0 || rank >= c.rank(bugs[c.ID].correct) {
				t.Errorf("%s: %s and %s don't fit the answers %q", c.ID, wrong, bugs[c.ID].correct, c.Answers)
			}
		}
	}
}

func TestDiscoverPrintsBugsFirstAndDeclaresCorrectAnswers(t *testing.T) {
	source := Discover("mine", []report.Finding{
		{Claim: "settle.answer", Observed: "sent"},
		{Claim: "publish.cancel", Observed: "hangs", Reason: undeclaredPrefix + "a rule\nan event"},
		{Claim: "deliver.cancel", Observed: "stranded", Verdict: report.Deviates},
	})
	if _, err := parser.ParseExpr(source); err != nil || !strings.HasPrefix(source, `// BUG: publish.cancel is "hangs"`) {
		t.Errorf("%v:\n%s", err, source)
	}
	for _, want := range []string{"Observed: a rule\n// an event\n", `"publish.cancel"): {Declared: "stays-unknown"}`, `{Declared: "stranded"}`} {
		if !strings.Contains(source, want) {
			t.Errorf("want %q in:\n%s", want, source)
		}
	}
}

func TestDiscoverAlwaysDeclaresTheContractAsKept(t *testing.T) {
	const claim = "deliver.contract"
	for _, f := range []report.Finding{
		{Claim: claim, Observed: "kept"}, {Claim: claim, Observed: "wrong"},
		{Claim: claim, Verdict: report.Failed}, {Claim: claim, Verdict: report.NotVerifiable}, {Claim: "settle.answer"},
	} {
		source := Discover("mine", []report.Finding{f})
		if strings.Count(source, "Declared") != 1 || !strings.Contains(source, `"deliver.contract"): {Declared: "kept"}`) {
			t.Errorf("%+v:\n%s", f, source)
		}
	}
}

func TestOlderBoundaryPassesWithAWarning(t *testing.T) {
	const nackDelay = boundary.DeliverRedeliverNackDelay
	for name, c := range map[string]struct {
		claim              boundary.Claim
		declared, observed boundary.Answer
		lease              time.Duration
		recent             bool
		reason             string
		warning            string // empty if the claim must fail
	}{
		"a declared bug":                    {claim: boundary.PublishCancel, declared: "hangs", observed: "hangs", warning: "BUG"},
		"a bug in an optional claim":        {claim: boundary.DeliverGroups, observed: "lost", warning: "a rule\nan event"},
		"a bug in a required claim":         {claim: boundary.PublishCancel, observed: "hangs"},
		"a late dead letter":                {claim: boundary.DeliverDeadLetter, declared: "dropped", observed: "moved", recent: true, warning: `{Declared: "moved"}`},
		"a lost dead letter":                {claim: boundary.DeliverDeadLetter, declared: "moved", observed: "dropped"},
		"a delay within a short lease":      {claim: nackDelay, declared: "unsupported", observed: "honoured", lease: time.Second, warning: "outdated"},
		"a delay within a long lease":       {claim: nackDelay, declared: "unsupported", observed: "honoured", lease: time.Minute},
		"an ignored delay":                  {claim: nackDelay, declared: "unsupported", observed: "ignored", lease: time.Second, warning: "BUG"},
		"an ignored delay, recent boundary": {claim: nackDelay, declared: "unsupported", observed: "ignored", lease: time.Second, recent: true},
		"a batch that was not tested":       {claim: boundary.PublishBatchPartial, observed: "smeared", warning: "Fix the adapter, and declare"},
		"a throttled batch":                 {claim: boundary.PublishBatchPartial, declared: "exact", observed: "smeared", reason: publish.RequestRefused, warning: "BUG"},
		"a lease over a slow link":          {claim: boundary.DeliverLeaseAccuracy, declared: "exact", observed: "overstated", reason: deliver.OverSlowLink, warning: "miss this answer. Fix the adapter.\n"},
		"a lease over a fast link":          {claim: boundary.DeliverLeaseAccuracy, declared: "exact", observed: "overstated"},
		"a longer default lease":            {claim: boundary.DeliverLeaseDefault, declared: "10s", observed: "30s", reason: deliver.LateRedelivery, warning: "outdated"},
		"a longer default, recent boundary": {claim: boundary.DeliverLeaseDefault, declared: "10s", observed: "30s", reason: deliver.LateRedelivery, recent: true},
		"a lease in a buffer":               {claim: boundary.DeliverLeaseClock, declared: "from-arrival", observed: "from-hand-over", warning: "outdated"},
		"another default lease":             {claim: boundary.DeliverLeaseDefault, declared: "10s", observed: "30s"},
		"a slow reconnect":                  {claim: boundary.SettleAfterReconnect, declared: "refused", observed: "takes-effect", warning: "outdated"},
		"a slow reconnect, recent boundary": {claim: boundary.SettleAfterReconnect, declared: "refused", observed: "takes-effect", recent: true},
	} {
		target := Target{Lease: c.lease, Boundary: boundary.Boundary{Entries: boundary.Merge(boundary.Common(boundary.Basis{}))}}
		target.Boundary.Entries[c.claim] = boundary.Entry{Declared: c.declared}
		if c.recent {
			target.Boundary.Entries[boundary.DeliverContract] = boundary.Entry{Declared: boundary.Kept}
		}

		found := map[boundary.Claim]bench.Finding{c.claim: {Observed: c.observed, Reason: c.reason + "a rule\nan event"}}
		fs := buildFindings(t.Context(), &target, Probe{Claims: claims(c.claim)}, Options{}, found, report.Evidence{}, 0, nil)
		markBug(&target, &fs[0])
		var warnings strings.Builder
		writeWarnings(&warnings, report.Target{Findings: fs})
		if fs[0].Verdict.Fails() != (c.warning == "") || !strings.Contains(warnings.String(), c.warning) {
			t.Errorf("%s: %s, with the warnings %q", name, fs[0].Verdict, warnings.String())
		}
	}
}

func TestAnswerThatTheVendorLeavesOpenIsNoBug(t *testing.T) {
	entries := map[boundary.Claim]boundary.Entry{boundary.DeliverCancel: {Allowed: []boundary.Answer{boundary.Stranded}}}
	f := report.Finding{Claim: "deliver.cancel", Observed: "stranded", Verdict: report.Weaker}
	markBug(&Target{Boundary: boundary.Boundary{Entries: entries}}, &f)
	if f.IsBug() {
		t.Error(f.Reason)
	}
}

func TestOnlyARedeliveryGetsTheAdviceToAllowDuplicates(t *testing.T) {
	for rule, want := range map[string]bool{"final-settle": true, "one-holder": true, "no-loss": false} {
		text := describeBug(report.Finding{Claim: "deliver.contract", Observed: "wrong", Reason: `rule "` + rule + `" is broken`})
		if strings.Contains(text, "Redelivered to Allowed") != want {
			t.Error(text)
		}
	}
}
