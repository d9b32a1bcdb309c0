package report_test

import (
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
)

func TestBugComesFirstWhateverItsVerdict(t *testing.T) {
	for _, f := range []report.Finding{
		{Verdict: report.NotVerifiable},
		{Verdict: report.Failed, Observed: "wrong"},
		{Verdict: report.Equal, Observed: "wrong", Declared: "wrong"},
		{Verdict: report.Deviates, Observed: "wrong", Declared: "kept"},
		{Verdict: report.Weaker, Observed: "wrong", Declared: "kept"},
	} {
		f.Claim = "deliver.contract"
		f.Reason = `BUG: deliver.contract is "wrong".` + strings.Repeat("\n<an event>", report.BriefLines)
		r := reportOfRun(report.Target{Name: "mine", Findings: []report.Finding{f, {Claim: "settle.answer", Observed: "sent", Verdict: report.Equal}}}, report.Summary{})
		json := render(t, report.WriteJSON, r)

		const counts = "1 target, 1 bug, 1 as declared"
		brief := render(t, briefWith(report.MatrixOptions{}), r)
		wantInOrder(t, brief, "mine: BUG: ", "<an event>", "Where exactly-once ends", "wrong, a bug", "1 bug found.", counts+";")
		wantInOrder(t, render(t, matrixWith(report.MatrixOptions{}), r), "mine: BUG: ", "CLAIM", "BUG ✗ wrong", "1 bug found.", counts+";")
		wantInOrder(t, render(t, report.WriteMarkdown, r), "BUG: ", "&lt;an event", "## Where", "**1 bug found.**", counts+".", "BUG ✗ wrong")
		wantInOrder(t, render(t, report.WriteHTML, r), `headline bad"><a href="#run">1 bug found.`, "mine: BUG: ", "&lt;an event", `id="coverage"`, "wrong<small>BUG")
		wantInOrder(t, render(t, report.WriteJUnit, r), "BUG: ")

		if n := strings.Count(brief, "\n"); n > report.BriefLines {
			t.Errorf("%s: the summary has %d lines", f.Verdict, n)
		}
		if render(t, report.WriteJSON, r) != json || strings.Contains(json, `"bug"`) {
			t.Errorf("%s: the JSON has changed", f.Verdict)
		}
	}
}

func wantInOrder(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		_, rest, found := strings.Cut(text, part)
		if !found {
			t.Errorf("want %q in:\n%.2000s", part, text)
			return
		}
		text = rest
	}
}
