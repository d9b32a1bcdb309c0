package main

import (
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
)

func TestLedgerIsTheSameOnEveryRun(t *testing.T) {
	page := func(observation, answer string, more ...report.Finding) string {
		t.Helper()
		text, err := ledger(&report.Report{Targets: []report.Target{
			{Name: "emulator",
				Deviations: []report.Deviation{{Claim: "durable", Answer: "lost", Reason: "It has no log."}},
				Findings:   append(more, report.Finding{Claim: "durable", Observed: "lost", Reason: observation})},
			{Name: "server", Like: "emulator", Real: true,
				Findings: append(more, report.Finding{Claim: "durable", Observed: answer, Reason: observation})},
		}})
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	first := page("topic c6af0d is missing", "kept")
	for _, want := range []string{"## Emulator and real broker", "**lost**", "**kept**", "It has no log."} {
		if !strings.Contains(first, want) {
			t.Errorf("the page lacks %q:\n%s", want, first)
		}
	}
	if !strings.Contains(first, "trust: the real broker") {
		t.Errorf("the page doesn't name the answer to trust:\n%s", first)
	}
	second := page("topic cf81b9\nis missing", "kept", report.Finding{Claim: "not always verifiable", Observed: "kept"})
	if !sameLedger(first, second) || first != second {
		t.Errorf("two runs with the same differences:\n%s\n%s", first, second)
	}
	if sameLedger(first, page("topic c6af0d is missing", "twice")) {
		t.Error("a changed answer is not noticed")
	}
}

func TestLedgerLeavesDeclaredReasonsToTheBoundaryPages(t *testing.T) {
	finding := func(answer string) []report.Finding {
		return []report.Finding{{Claim: "durable", Observed: answer, Declared: answer, Note: "A note of the boundary."}}
	}
	text, err := ledger(&report.Report{Targets: []report.Target{
		{Name: "emulator", Findings: finding("kept")},
		{Name: "old-server", Like: "emulator", Real: true, Findings: finding("lost")},
	}})
	if err != nil || !strings.Contains(text, "**lost**") || strings.Contains(text, "A note of the boundary.") {
		t.Errorf("%v:\n%s", err, text)
	}
}
