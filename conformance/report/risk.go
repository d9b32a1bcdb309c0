package report

import (
	"strings"

	"github.com/onceline/onceline/broker/boundary"
)

// Risk is what an answer means for an application. It is independent of the [Verdict]:
// a loss that matches the adapter's declaration is still a loss.
type Risk string

// The risks. Their text is part of the JSON schema.
const (
	// Safe means that the tested fault neither lost nor duplicated a message.
	Safe Risk = "safe"
	// MayDuplicate means that a message or its effect can be repeated.
	MayDuplicate Risk = "may-duplicate"
	// MayLose means that a message, part of it, or its effect can be lost.
	MayLose Risk = "may-lose"
	// Neutral is for answers that concern neither loss nor duplicates, but for example timing or
	// ordering.
	Neutral Risk = "neutral"
	// Untested means that there is no answer.
	Untested Risk = "not-tested"
)

// riskTable holds how each risk is shown. A higher order is worse.
var riskTable = map[Risk]struct {
	order               int
	symbol, words, ansi string
}{
	Safe:         {0, "✓", "safe", "32"},
	Neutral:      {1, "·", "other behaviour", ""},
	Untested:     {2, "?", "not tested", styleDim},
	MayDuplicate: {3, "⚠", "may duplicate", "33"},
	MayLose:      {4, "✗", "may lose", "1;31"},
}

// Symbol returns one character that stands for r where colour is not available.
func (r Risk) Symbol() string { return riskTable[r].symbol }

// Words returns r as it is shown to people.
func (r Risk) Words() string { return riskTable[r].words }

func worstRisk(rs ...Risk) Risk {
	worst := Safe
	for _, r := range rs {
		if riskTable[r].order > riskTable[worst].order {
			worst = r
		}
	}
	return worst
}

func riskLegend(rs ...Risk) string {
	return strings.Join(mapSlice(rs, func(r Risk) string { return r.Symbol() + " " + r.Words() }), ", ")
}

// answerRisks maps an answer to its risk. The key is "claim=answer" if the answer's
// meaning depends on the claim.
var answerRisks = func() map[string]Risk {
	m := map[string]Risk{}
	for risk, answers := range map[Risk]string{
		Safe: `once kept final exact refused refused-by-broker refused-unsent moved recovers resolved
			confirmed confirmed-in-order pending-then-confirmed confirmed-on-asking
			as-configured accepted duplicate duplicate-with-position kept-and-deduped window-exceeded
			all-or-none committed-alone aborted-and-told after-checkpoint pushed-back waits all-regions synced every-group
			publish.dedup.scope=key publish.dedup.scope=topic publish.dedup.scope=stream
			publish.dedup.content=both-stored settle.lost-request=takes-effect
			settle.after-reconnect=takes-effect settle.stale-before-redelivery=takes-effect`,
		MayDuplicate: `twice duplicates redelivered stored-again kept-and-stored-again both-stored shorter
			smeared sent stays-unknown claimed-confirmed claimed-lost claimed-refused takes-effect
			early overstated false-first unknown-and-stored uncommitted-delivered within-a-region
			publish.dedup.scope=none publish.dedup.window=none publish.dedup.window.anchor=none
			publish.region=none settle.answer=none settle.batch.partial=batch-lost settle.replicated=one-node
			settle.after-reconnect=refused settle.stale-before-redelivery=refused deliver.lease.extend=ignored
			harms-others settle.half-open=guessed deliver.deadletter.largest=refused
			inspect.deadletter.remove=ignored inspect.deadletter.remove=wrong`,
		MayLose: `lost batch-lost header-lost lost-in-silence lost-unforeseen lost-and-told dropped left-out
			first-kept taken-for-another taken-for-the-id mangled changed created guessed never
			claimed-stored taken-unnoticed taken-and-told one-node txn.atomic=in-part
			txn.commit-unknown=claimed-confirmed txn.timeout=claimed-confirmed txn.zombie=claimed-confirmed
			settle.stale=takes-effect vendor.settle.stale=takes-effect
			fence.zombie=takes-effect fence.rebalance=takes-effect
			unsynced loss-suspected loss-reported deliver.contract=wrong vendor.txn.delayed-commit=takes-effect
			settle.after-reconnect=claimed-lost settle.stale-before-redelivery=claimed-lost`,
		Neutral: `publish.cancel=stays-unknown deliver.redeliver.nack-delay=early publish.scheduled=early
			deliver.least-privilege=refused settle.double=claimed-confirmed settle.nack.stale=claimed-confirmed`,
	} {
		for a := range strings.FieldsSeq(answers) {
			m[a] = risk
		}
	}
	return m
}()

// RiskOf returns what an answer to a claim means for an application. It returns
// [Untested] if there is no answer, and [Neutral] for an answer that it does not know.
func RiskOf(claim, answer string) Risk {
	if answer == "" || answer == string(boundary.NotApplicable) {
		return Untested
	}
	for _, key := range []string{claim + "=" + answer, answer} {
		if r, ok := answerRisks[key]; ok {
			return r
		}
	}
	return Neutral
}

// mark returns the symbol of the risk of a finding's answer. If the finding has no answer, it
// returns the symbol of the verdict.
func (f *Finding) mark() string {
	if f.Observed == "" {
		return f.Verdict.Symbol()
	}
	return RiskOf(f.Claim, f.Observed).Symbol()
}

// marked returns the text of a finding's matrix cell: its symbol and its answer. If the answer
// differs from the declaration, the verdict's symbol comes first. A bug begins with "BUG".
func (f *Finding) marked() string {
	s := f.mark() + " " + oneLine(f.shown())
	if f.IsBug() {
		return "BUG " + s
	}
	if f.Observed != "" && f.Verdict != Equal {
		s = f.Verdict.Symbol() + " " + s
	}
	return s
}

// matrixLegend explains the symbols that Finding.marked uses.
func (r *Report) matrixLegend() string {
	explain := func(v Verdict) string {
		if v == Weaker && r.countBelowBaseline() > 0 { // both have one symbol
			return v.Symbol() + " " + v.Words() + " or the baseline"
		}
		return v.Symbol() + " " + r.verdictWords(v)
	}
	return riskLegend(Safe, MayDuplicate, MayLose, Neutral) + ". Answers match the adapter's declaration unless marked " +
		strings.Join(mapSlice([]Verdict{Weaker, Stronger, Deviates, Failed}, explain), ", ") + "."
}
