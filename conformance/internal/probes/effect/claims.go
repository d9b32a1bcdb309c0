package effect

import (
	"fmt"
	"slices"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/target"
)

// storeClaims returns the IDs of the claims about a scenario with each kind of store.
func storeClaims(scenario string) []boundary.Claim {
	var ids []boundary.Claim
	for _, kind := range target.StoreKinds() {
		if hasClaim(kind, scenario) {
			ids = append(ids, effectClaim(kind, scenario))
		}
	}
	return ids
}

// hasClaim reports whether there is a claim about the scenario with a kind of store.
func hasClaim(kind, scenario string) bool {
	return slices.ContainsFunc(storeClaimDefinitions(scenario), func(c bench.Claim) bool { return c.ID == effectClaim(kind, scenario) })
}

// The scenarios. Each is the last part of a claim's ID, after the store's kind.
const (
	crashBefore   = "crash-before"
	crashAfter    = "crash-after-effect"
	zombied       = "zombie"
	replayed      = "replay"
	commitUnknown = "commit-unknown"
	rewound       = "rewind"
)

// effectClaims returns the IDs of the claims about a scenario, without a store and with
// each kind of store.
func effectClaims(scenario string) []boundary.Claim {
	return append([]boundary.Claim{effectClaim("", scenario)}, storeClaims(scenario)...)
}

// effectClaim returns the ID of the claim about a scenario with a kind of store. An empty kind
// means no store.
func effectClaim(kind, scenario string) boundary.Claim {
	if kind != "" {
		kind += "."
	}
	return boundary.Claim("effect." + kind + scenario)
}

// questions has each scenario's question, with a placeholder for the store.
var questions = map[string]string{
	crashBefore:   "%s, how often is an effect applied if the consumer is killed between the delivery and the effect?",
	crashAfter:    "%s, how often is an effect applied if the consumer is killed between the effect and the ack?",
	zombied:       "%s, how often is an effect applied if the consumer is frozen past its lease and then continues?",
	replayed:      "%s, how often is an effect applied if the message is deliberately published again?",
	commitUnknown: "%s, how often is an effect applied if its response is lost and the consumer nacks?",
	rewound:       "%s, how often is an effect applied if a log is read again from an earlier offset?",
}

// storeClaimDefinitions returns the definitions of the claims that test each kind of dedup
// store in the given scenarios. The inbox and the stored position get a claim for every
// scenario. The lease and the call record get none for a rewind. Their variants with fencing or
// idempotency keys get a claim for only one scenario, which shows the variant's benefit.
func storeClaimDefinitions(scenarios ...string) []bench.Claim {
	// If a store deduplicates by message ID, a rewind is the same as a replay, so it is left
	// out.
	copies := []string{crashBefore, crashAfter, zombied, replayed, commitUnknown}
	var cs []bench.Claim
	for _, kind := range []struct {
		name, store, meaning string
		only                 []string // the scenarios; empty for all
	}{
		{target.Inbox, "With an inbox",
			"An inbox commits a marker in the same transaction as the effect, which covers every kind of duplicate.", nil},
		{target.Position, "With the offset stored in the effect's transaction",
			"One row per partition replaces a marker per message, unless messages are published twice.", nil},
		{target.Lease, "With a Redis lease",
			"A lease keeps healthy consumers from handling a message at the same time. It does not make an effect exactly-once.", copies},
		{target.LeaseFenced, "With a Redis lease and a destination that checks fencing numbers",
			"Only the destination can stop a consumer that has unknowingly lost its lease.", []string{zombied}},
		{target.Call, "With a call record and a provider without idempotency keys",
			"A payment with an unknown outcome is neither repeated nor forgotten. It waits for manual review.", copies},
		{target.CallKeyed, "With a call record and a provider with idempotency keys",
			"Every attempt uses the same key, so no manual review is needed.", []string{crashBefore}},
	} {
		for _, s := range scenarios {
			if len(kind.only) == 0 || slices.Contains(kind.only, s) {
				cs = append(cs, bench.Claim{ID: effectClaim(kind.name, s), Hop: 3, Question: fmt.Sprintf(questions[s], kind.store),
					Answers: bench.Answers(boundary.Lost, boundary.Twice, boundary.Once), Meaning: kind.meaning})
			}
		}
	}
	return cs
}
