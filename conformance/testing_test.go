package conformance

import (
	"go/parser"
	"slices"
	"strings"
	"testing"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/report"
)

func TestDiscoverIsGo(t *testing.T) {
	source := Discover("mine", []report.Finding{
		{Claim: string(boundary.SettleAnswer), Observed: string(boundary.Sent), Reason: "acks are sent"},
		{Claim: string(boundary.SettleFinal), Verdict: report.Failed, Reason: "the probe broke"},
	})
	if _, err := parser.ParseExpr(strings.TrimSpace(source)); err != nil {
		t.Errorf("%v:\n%s", err, source)
	}
	if !strings.Contains(source, `"settle.answer"): {Declared: "sent"}, // acks are sent`) || !strings.Contains(source, "// settle.final: error: the probe broke") {
		t.Error(source)
	}
}

func TestUndeclared(t *testing.T) {
	b := boundary.Boundary{Entries: map[boundary.Claim]boundary.Entry{
		boundary.SettleAnswer:       {Declared: boundary.Sent, Documented: "gibberish"},
		boundary.SettleFinal:        {Declared: "gibberish"},
		boundary.PublishUnroutable:  {Declared: boundary.Refused, Documented: boundary.Lost, By: boundary.ByAdapter},
		boundary.PublishOversize:    {Declared: boundary.RefusedUnsent, Documented: boundary.HarmsOthers, By: "gibberish"},
		boundary.PublishAckDurable:  {Declared: boundary.Kept, Documented: boundary.Kept, By: boundary.ByBroker},
		"settle.nonsense":           {Declared: boundary.Sent},
		boundary.SettleStale:        {Declared: boundary.NotApplicable},
		boundary.SettleLostResponse: {Declared: boundary.NotApplicable, Note: "acks have no answer"},
	}}
	missing, wrong := Undeclared(b)
	if len(missing) != len(slices.DeleteFunc(Claims(), Claim.optional))-7 || len(wrong) != 6 {
		t.Errorf("missing %d, wrong %q", len(missing), wrong)
	}
}

func TestEvidenceOmitsTheEventsOfTheReason(t *testing.T) {
	f := report.Finding{Reason: "a rule is broken after a cut\n  at 1 s: an ack"}
	f.Evidence.History = []report.Event{{Note: "a cut"}, {Note: "at 1 s: an ack"}}
	if got := formatEvidence(f); strings.Contains(got, "an ack") || !strings.Contains(got, "a cut") {
		t.Error(got)
	}
}
