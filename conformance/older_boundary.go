package conformance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/probes/deliver"
	"github.com/onceline/onceline/conformance/internal/probes/publish"
	"github.com/onceline/onceline/conformance/report"
)

// outdatedPrefix begins the reason of a finding whose declaration suited an earlier release of the
// probe.
const outdatedPrefix = "the boundary is outdated: "

// acceptOlderBoundary changes f so that a boundary that passed with an earlier release of the suite
// still passes. f's reason then has the remedy, and begins with the bug if there is one.
func acceptOlderBoundary(t *Target, c Claim, f *report.Finding) {
	if len(t.Boundary.Entries) == 0 || !f.Verdict.Fails() {
		return
	}

	const skipped = "skipped until the adapter declares this claim; "
	isNew := f.Declared == "" && c.optional()
	switch {
	case isNew && f.Observed == "":
		f.Reason = skipped + "the probe failed: " + f.Reason
		f.Verdict = report.NotVerifiable
	case isNew && isBug(*f):
		f.Reason = describeBug(*f) + "\nThe claim doesn't fail, because the boundary doesn't declare it yet. " + bugRemedy(*f)
		f.Verdict = report.NotVerifiable
		f.Observed = ""
	case isNew:
		f.Reason = skipped + "if this is right, declare: " + declaration(*f)
		f.Verdict = report.NotVerifiable
		f.Observed = ""
	case isOutdated(t, *f) && isBug(*f):
		f.Reason = describeBug(*f) + "\nThe claim passes only because an earlier probe could miss this answer. " + bugRemedy(*f)
		f.Verdict = report.Deviates
	case isOutdated(t, *f):
		f.Reason = fmt.Sprintf("%san earlier probe of %s could miss the answer %q; declare: %s", outdatedPrefix, f.Claim, f.Observed, declaration(*f))
		f.Verdict = report.Deviates
	}
}

// bugRemedy returns the advice for a bug, with a line to declare unless the boundary already has it.
func bugRemedy(f report.Finding) string {
	if f.Declared == string(bugs[boundary.Claim(f.Claim)].correct) {
		return "Fix the adapter."
	}
	return "Fix the adapter, and declare: " + declaration(f)
}

// mistakes lists the answers that v0.6.0's probes could give by mistake, on a slow machine or on a
// topic with several partitions, and the answers that today's probes give instead.
var mistakes = []struct {
	claim boundary.Claim
	old   boundary.Answer
	now   []boundary.Answer
}{
	{boundary.DeliverLeaseDefault, boundary.Other, []boundary.Answer{boundary.TenSeconds, boundary.HalfMinute, boundary.OneMinute, boundary.HalfHour}},
	{boundary.DeliverLeaseClock, boundary.FromArrival, []boundary.Answer{boundary.FromHandOver}},
	{boundary.DeliverRedeliverExpiry, boundary.Early, []boundary.Answer{boundary.NoLease}},
	{boundary.SettleAfterReconnect, boundary.Refused, []boundary.Answer{boundary.TakesEffect}},
	{boundary.SettleAfterReconnect, boundary.ClaimedLost, []boundary.Answer{boundary.Refused}},
	{boundary.SettleAnswer, boundary.Confirmed, []boundary.Answer{boundary.PendingFirst}},
	{boundary.CheckpointTimeoutLoss, boundary.LostInSilence, []boundary.Answer{boundary.LostAndTold}},
}

// isOutdated reports whether v0.6.0's probe could accept f's declaration from an adapter that now
// gives f's observed answer.
func isOutdated(t *Target, f report.Finding) bool {
	// A boundary with this claim is newer than v0.6.0, or is built on a built-in one.
	_, isRecent := t.Boundary.Entries[boundary.DeliverContract]
	if f.Observed == "" || isRecent && isBug(f) {
		return false
	}

	claim, declared := boundary.Claim(f.Claim), boundary.Answer(f.Declared)
	switch claim {
	case boundary.DeliverDeadLetter:
		// The probe missed a message that is dead-lettered only at the next Receive.
		return declared == boundary.Dropped
	case boundary.DeliverRedeliverNackDelay:
		// With a short lease, the probe requested a delay of three leases.
		return declared == boundary.Unsupported && t.Lease > 0 && t.Lease < 2*time.Second
	case boundary.PublishBatchPartial:
		// The probe was skipped if the broker accepted an oversized body.
		return declared == "" || declared == boundary.NotApplicable || strings.HasPrefix(f.Reason, publish.RequestRefused)
	case boundary.DeliverLeaseAccuracy:
		// The probe used only a fast link.
		return strings.HasPrefix(f.Reason, deliver.OverSlowLink)
	case boundary.DeliverLeaseDefault:
		// The probe could advance a manual clock ahead of a slow receiver, or wait for the declared
		// default until a longer lease had ended.
		if strings.HasPrefix(f.Reason, deliver.WithSlowReceivers) || strings.HasPrefix(f.Reason, deliver.LateRedelivery) {
			return !isRecent
		}
	}

	for _, m := range mistakes {
		if m.claim == claim && m.old == declared && slices.Contains(m.now, boundary.Answer(f.Observed)) {
			return !isRecent
		}
	}
	return false
}
