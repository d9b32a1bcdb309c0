package history

import (
	"fmt"
	"strings"
)

// Kind is a kind of anomaly.
type Kind string

// The kinds of anomaly. [Kind.Meaning] explains each.
const (
	Lost            Kind = "lost"
	Doubled         Kind = "doubled"
	StoredTwice     Kind = "stored-twice"
	Unexpected      Kind = "unexpected"
	RefusedCame     Kind = "refused-came"
	NoFirst         Kind = "no-first"
	ConfirmedAgain  Kind = "confirmed-again"
	LeaseLostGone   Kind = "lease-lost-gone"
	StaleTook       Kind = "stale-took"
	OutOfOrder      Kind = "out-of-order"
	Gap             Kind = "gap"
	EffectTwice     Kind = "effect-twice"
	EffectMissing   Kind = "effect-missing"
	EffectUnasked   Kind = "effect-unasked"
	AckBeforeEffect Kind = "ack-before-effect"
)

var meanings = map[Kind]string{
	Lost:            "a receipt says that the broker has the message, but it was never delivered",
	Doubled:         "the message was delivered again although no consumer had released it",
	StoredTwice:     "the broker has the message at two positions",
	Unexpected:      "the message was delivered but never published",
	RefusedCame:     "the message was delivered although every receipt says Refused",
	NoFirst:         "the receipt of the first publish says Duplicate",
	ConfirmedAgain:  "the message was redelivered after the broker confirmed its ack",
	LeaseLostGone:   "the ack failed with LeaseLost, but the message was never redelivered",
	StaleTook:       "the broker confirmed an ack from a consumer that no longer held the message",
	OutOfOrder:      "the message was first delivered after a later message with the same key",
	Gap:             "later messages with the same key were delivered, but this one never was",
	EffectTwice:     "the effect was applied more than once",
	EffectMissing:   "the message was consumed, but its effect was never applied",
	EffectUnasked:   "an effect was applied for a message that was never delivered",
	AckBeforeEffect: "the message was acked before its effect, so a crash in between would lose the effect",
}

// Meaning explains the kind in one sentence.
func (k Kind) Meaning() string { return meanings[k] }

// Kinds returns all kinds, in the order in which anomalies are reported.
func Kinds() []Kind {
	return []Kind{Lost, Doubled, StoredTwice, Unexpected, RefusedCame, NoFirst, ConfirmedAgain, LeaseLostGone, StaleTook,
		OutOfOrder, Gap, EffectTwice, EffectMissing, EffectUnasked, AckBeforeEffect}
}

// Anomaly is one problem with one message.
type Anomaly struct {
	Kind Kind   `json:"kind"`
	ID   string `json:"id"`
	Copy string `json:"copy,omitempty"`
	// Events lists the events that show the anomaly, by their index in the history.
	Events []int `json:"events"`
	// Text describes, for people, the events that show the anomaly.
	Text string `json:"text"`
}

// Result holds the totals and anomalies of a checked history.
type Result struct {
	Messages   int `json:"messages"`  // published messages
	Promised   int `json:"promised"`  // messages that a receipt confirms
	Unknown    int `json:"unknown"`   // messages whose best receipt is Unknown
	Recovered  int `json:"recovered"` // Unknown messages that were delivered
	Deliveries int `json:"deliveries"`
	Effects    int `json:"effects"`
	// Anomalies are sorted by kind, as in [Kinds], and then by time.
	Anomalies []Anomaly `json:"anomalies"`
	// Undecided lists what could not be checked.
	Undecided []string `json:"undecided,omitempty"`
	// Skipped counts the events that have an ID and a kind that no check reads.
	Skipped int `json:"skipped,omitempty"`
	// Inconclusive, if not empty, is the reason why an absence of anomalies proves nothing.
	Inconclusive string `json:"inconclusive,omitempty"`
	// Notes describe how the input was interpreted.
	Notes []string `json:"notes,omitempty"`
}

// Count returns the number of anomalies of a kind.
func (r *Result) Count(k Kind) int {
	n := 0
	for i := range r.Anomalies {
		if r.Anomalies[i].Kind == k {
			n++
		}
	}
	return n
}

// IDs returns the IDs with an anomaly of the kind.
func (r *Result) IDs(k Kind) []string {
	var ids []string
	for i := range r.Anomalies {
		if r.Anomalies[i].Kind == k {
			ids = append(ids, r.Anomalies[i].ID)
		}
	}
	return ids
}

func (r *Result) String() string {
	if len(r.Anomalies) == 0 && r.Inconclusive != "" {
		return "inconclusive: " + r.Inconclusive
	}
	if len(r.Anomalies) == 0 {
		return "no anomaly"
	}
	var counts []string
	for _, k := range Kinds() {
		if n := r.Count(k); n > 0 {
			counts = append(counts, fmt.Sprintf("%s %d", k, n))
		}
	}
	return strings.Join(counts, ", ")
}
