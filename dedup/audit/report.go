package audit

import "time"

// Schema is the version of the JSON form of a [Report]. It changes when a field changes
// its meaning; new fields don't change it.
const Schema = 1

// Kind is the type of a finding.
type Kind string

// The kinds of finding. The package comment lists their checks, and [Kind.Meaning] explains
// each kind.
const (
	AppliedTwice  Kind = "applied-twice"
	Gap           Kind = "gap"
	Renamed       Kind = "renamed"
	Missing       Kind = "missing"
	Unasked       Kind = "unasked"
	CountsDiffer  Kind = "counts-differ"
	CaughtTooFew  Kind = "caught-too-few"
	CaughtTooMany Kind = "caught-too-many"
	RetryLate     Kind = "retry-late"
	Held          Kind = "held"
	Parked        Kind = "parked"
	Stuck         Kind = "stuck"
	MarkersShort  Kind = "markers-short"
)

// Kinds returns all kinds, in the order in which reports list them.
func Kinds() []Kind {
	return []Kind{AppliedTwice, Gap, Renamed, Missing, Unasked, CountsDiffer, CaughtTooFew, CaughtTooMany, RetryLate, Held, Parked, Stuck, MarkersShort}
}

// Meaning explains the kind, and what to check first, in a sentence or two.
func (k Kind) Meaning() string {
	return map[Kind]string{
		AppliedTwice:  "One business key has several effects. Copies close together suggest a check before the write instead of a unique marker, or a marker outside the effect's transaction. Copies far apart suggest expired markers.",
		Gap:           "A producer's later numbers have effects, but these do not. The messages were acked before their effect, or dropped.",
		Renamed:       "One sequence number has several keys. Either each attempt generates a new key, which defeats deduplication, or the producer restarted its count under the same name.",
		Missing:       "A sent message has no effect. It was acked before its effect, dropped, dead-lettered, or has been in flight for longer than --settle.",
		Unasked:       "An effect has no sent message. The two sides use different keys, or the record of the message was deleted.",
		CountsDiffer:  "The number of effects in an interval differs from the number of messages sent in it.",
		CaughtTooFew:  "Far fewer duplicates were caught than the producer retried. Each attempt may have a new ID, which no store can recognise.",
		CaughtTooMany: "Far more duplicates were caught than retries and redeliveries explain. Different messages may share an ID, such as a hash of the body; all but the first are then lost.",
		RetryLate:     "A message was retried after the broker may have forgotten its ID. Only the consumer's markers can catch that copy.",
		Held:          "The relay holds these messages back because a retry would fall outside the broker's dedup window. See onceline relay held.",
		Parked:        "The broker refused these messages permanently, and later messages with the same keys are waiting. See onceline relay held.",
		Stuck:         "These messages have waited in the outbox for longer than --settle. No relay is running, or the broker is unreachable.",
		MarkersShort:  "Markers are kept for less than the horizon, so a late copy would be applied again.",
	}[k]
}

// Example is one instance of a finding. The kind decides which fields are set.
type Example struct {
	Key      string `json:"key,omitempty"`
	Producer string `json:"producer,omitempty"`
	// From and To are the first and last of a range of missing sequence numbers. For [Renamed],
	// they give the sequence number that has several keys.
	From *int64 `json:"from,omitempty"`
	To   *int64 `json:"to,omitempty"`
	// Count is a number of effects, keys, attempts or messages.
	Count int64 `json:"count,omitempty"`
	// First and Last are the times of the first and last counted item, or the start and end of
	// a bucket.
	First *time.Time `json:"first,omitempty"`
	Last  *time.Time `json:"last,omitempty"`
	Note  string     `json:"note,omitempty"`
}

// Finding collects the problems of one kind.
type Finding struct {
	Kind Kind `json:"kind"`
	// Count is the number of affected keys, sequence numbers, messages or buckets.
	Count int64  `json:"count"`
	Text  string `json:"text"`
	// Buckets lists the first time intervals that have such problems.
	Buckets []Example `json:"buckets,omitempty"`
	// Examples lists the first problems, by key or sequence number.
	Examples []Example `json:"examples,omitempty"`
	// More is the number of problems that Examples omits.
	More int64 `json:"more,omitempty"`
}

// Check is the result of one check.
type Check struct {
	Name string `json:"name"`
	// State is the check's outcome. Clean means that it found no problem, and Found that it
	// found some. Failed means that it found none, but ended with an error, had no usable rows,
	// or skipped rows. NotAsked means that the Plan lacks its inputs.
	State State `json:"state"`
	// Saw describes what was checked, or why the check could not run.
	Saw      string    `json:"saw"`
	Findings []Finding `json:"findings,omitempty"`
	// Undecided lists what could not be checked.
	Undecided []string `json:"undecided,omitempty"`
	Seconds   float64  `json:"seconds"`
}

// State is the outcome of a check.
type State string

// The outcomes of a check.
const (
	Clean    State = "clean"
	Found    State = "found"
	Failed   State = "failed"
	NotAsked State = "not-asked"
)

// Report is the result of an audit.
type Report struct {
	Schema int       `json:"schema"`
	At     time.Time `json:"at"`
	// Since and Until bound the period that was checked. A zero Since means from the beginning.
	Since  time.Time `json:"since,omitzero"`
	Until  time.Time `json:"until"`
	Checks []Check   `json:"checks"`
	// Notes describe how the input was interpreted, such as the unit of numeric
	// times.
	Notes []string `json:"notes,omitempty"`
	// State is Found if any check is Found. Otherwise it is Failed if any check is Failed or no
	// check ran, and else Clean.
	State State `json:"state"`
}

// Findings returns the findings of all checks.
func (r *Report) Findings() []Finding {
	var all []Finding
	for _, c := range r.Checks {
		all = append(all, c.Findings...)
	}
	return all
}

// summarise sets r.State from the states of the checks.
func (r *Report) summarise() {
	n := map[State]int{}
	for _, c := range r.Checks {
		n[c.State]++
	}
	switch {
	case n[Found] > 0:
		r.State = Found
	case n[Failed] > 0 || n[Clean] == 0:
		r.State = Failed
	default:
		r.State = Clean
	}
}
