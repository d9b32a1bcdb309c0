package report_test

import (
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
)

func TestAnswerBelowTheBaselineIsNotCalledWeakerThanDeclared(t *testing.T) {
	f := report.Finding{Claim: "settle.answer", Observed: "sent", Declared: "sent", Verdict: report.Weaker, Reason: report.BelowBaseline + "sent instead of confirmed"}
	r := reportOfRun(report.Target{Name: "mine", Findings: []report.Finding{f}}, report.Summary{})

	wantInOrder(t, render(t, report.WriteMarkdown, r), "1 answer weaker than the baseline.", "1 weaker than the baseline", "## Differences", "| ▼ below-baseline |")
	wantInOrder(t, render(t, report.WriteHTML, r), `headline bad"><a href="#run">1 answer weaker than the baseline.`, `data-v="below-baseline"`, "weaker than the baseline")
	if json := render(t, report.WriteJSON, r); strings.Contains(json, "below-baseline") {
		t.Error("the JSON has a verdict that is not in its schema")
	}
}

func TestSummaryNamesWhyAnAnswerIsMarked(t *testing.T) {
	for words, reason := range map[string]string{"weaker than the baseline": report.BelowBaseline + "sent instead of confirmed", "bug": "BUG: it is wrong"} {
		f := report.Finding{Claim: "settle.answer", Observed: "sent", Declared: "sent", Verdict: report.Weaker, Reason: reason}
		r := reportOfRun(report.Target{Name: "mine", Findings: []report.Finding{f}}, report.Summary{})

		wantInOrder(t, render(t, report.WriteHTML, r), `<abbr title="`+words+`">`)
		wantInOrder(t, render(t, report.WriteCoverageTable, r), words+". Exactly-once ends")
	}
}

func TestMatrixLegendExplainsAnAnswerBelowTheBaseline(t *testing.T) {
	f := report.Finding{Claim: "settle.answer", Observed: "sent", Declared: "sent", Verdict: report.Weaker, Reason: report.BelowBaseline + "sent instead of confirmed"}
	r := reportOfRun(report.Target{Name: "mine", Findings: []report.Finding{f}}, report.Summary{})
	wantInOrder(t, render(t, report.WriteMarkdown, r), "unless marked ▼ weaker than declared or the baseline")
}
