package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Ledger lists the claims on which two sources in a report disagree. It compares an emulator
// with the real broker, Onceline's emulator with a third-party one, and the vendor's
// documentation with a measurement. It is derived entirely from the report.
type Ledger struct {
	// Pairs lists the targets that were compared with each other.
	Pairs []Pair
	// Differences lists the differences within pairs, followed by those between
	// documentation and measurement. Each part is in the report's order.
	Differences []Difference
}

// Pair is a comparison of two targets with the same configuration. Embedded runs in the suite's
// process, and Other names it in [Target.Like].
type Pair struct {
	Embedded, Other *Target
	Compared        int // claims that both answered
	Equal           int // compared claims with the same answer
	Only            int // claims that only one of the two answered
}

// DifferenceKind identifies the two sources that disagree.
type DifferenceKind string

// The kinds of difference.
const (
	// EmulatorAndBroker means that an embedded emulator and the vendor's server disagree.
	EmulatorAndBroker DifferenceKind = "emulator and real broker"
	// TwoConfigurations means that the vendor's server gave one answer when embedded, and
	// another in a different configuration.
	TwoConfigurations DifferenceKind = "two configurations of one broker"
	// EmulatorAndOpinion means that an embedded target and a third-party emulator of the same
	// service disagree.
	EmulatorAndOpinion DifferenceKind = "our emulator and another"
	// WordsAndBroker means that an answer measured on the vendor's server differs from the
	// vendor's documentation, and the adapter is not known to be the cause.
	WordsAndBroker DifferenceKind = "documentation and measurement"
	// WordsAndAdapter means that a measured answer differs from the vendor's documentation, and
	// the adapter declares that it is the cause.
	WordsAndAdapter DifferenceKind = "documentation and adapter"
)

// Difference is a claim to which two sources give different answers.
type Difference struct {
	Kind     DifferenceKind
	Claim    string
	Question string
	Left     Side   // the emulator, or the documentation
	Right    []Side // the real brokers or third-party emulators that gave the other answer
	// Holds states which answer to trust, and for which release.
	Holds string
	// Why is the known deviation's reason, or the note on the declared answer.
	Why string
}

// Side is one source's answer in a [Difference].
type Side struct {
	Who      string // the target's name, or "documentation"
	Versions string
	Answer   string
	Finding  *Finding // the observation; nil for the documentation
}

// NewLedger computes the ledger of a report.
func NewLedger(r *Report) Ledger {
	var l Ledger
	for i := range r.Targets {
		other := &r.Targets[i]
		e := slices.IndexFunc(r.Targets, func(t Target) bool { return t.Name == other.Like })
		if other.Like == "" || e < 0 || len(other.Findings) == 0 {
			continue
		}
		l.compare(&r.Targets[e], other)
	}
	for i := range r.Targets {
		if r.Targets[i].Real {
			l.compareWithDocs(&r.Targets[i])
		}
	}
	return l
}

// add adds a difference. If an existing one is the same except for the name of its Right target,
// add appends that target to it instead.
func (l *Ledger) add(d Difference) {
	for i := range l.Differences {
		o := &l.Differences[i]
		if o.Kind == d.Kind && o.Claim == d.Claim && o.Left.Who == d.Left.Who && o.Left.Answer == d.Left.Answer &&
			o.Right[0].Answer == d.Right[0].Answer && o.Right[0].Versions == d.Right[0].Versions && o.Holds == d.Holds && o.Why == d.Why {
			o.Right = append(o.Right, d.Right...)
			return
		}
	}
	l.Differences = append(l.Differences, d)
}

// compare compares the answers of two targets, and adds the pair and its differences to the
// ledger.
func (l *Ledger) compare(embedded, other *Target) {
	p := Pair{Embedded: embedded, Other: other}
	for i := range other.Findings {
		theirs := &other.Findings[i]
		o := slices.IndexFunc(embedded.Findings, func(f Finding) bool { return f.Claim == theirs.Claim })
		if o < 0 {
			continue
		}
		ours := &embedded.Findings[o]
		switch {
		case ours.Observed == "" && theirs.Observed == "":
		case ours.Observed == "" || theirs.Observed == "":
			p.Only++
		case ours.Observed == theirs.Observed:
			p.Compared++
			p.Equal++
		default:
			p.Compared++
			l.add(newDifference(embedded, other, ours, theirs))
		}
	}
	l.Pairs = append(l.Pairs, p)
}

func newDifference(embedded, other *Target, ours, theirs *Finding) Difference {
	d := Difference{
		Kind: EmulatorAndOpinion, Claim: ours.Claim, Question: ours.Question,
		Left: embedded.side(ours), Right: []Side{other.side(theirs)},
	}
	switch {
	case other.Real && embedded.Real:
		d.Kind, d.Why = TwoConfigurations, theirs.Note
		d.Holds = fmt.Sprintf("both: %s; %s", embedded.Of, other.Of)
	case other.Real && ours.Declared != theirs.Declared:
		d.Kind, d.Why = EmulatorAndBroker, theirs.Note
		d.Holds = fmt.Sprintf("both, each for its release: %s; %s", other.Of, embedded.Of)
	case other.Real:
		d.Kind, d.Why = EmulatorAndBroker, embedded.deviationReason(ours)
		d.Holds = "the real broker, for " + other.releases()
	case ours.Observed == ours.Declared:
		d.Why = other.deviationReason(theirs)
		d.Holds = "ours, which matches the declaration"
		if ours.Documented == ours.Declared {
			d.Holds = "ours, as the vendor documents"
		}
	case theirs.Observed == theirs.Declared:
		d.Why = embedded.deviationReason(ours)
		d.Holds = "the third party, which matches the declaration"
	default:
		d.Why = strings.TrimSpace(embedded.deviationReason(ours) + " " + other.deviationReason(theirs))
		d.Holds = "neither; the declared answer is " + ours.Declared
	}
	return d
}

// compareWithDocs adds a difference for each claim that t, a vendor's own server, answered
// differently from the vendor's documentation. Every answer passes through the adapter, so the
// difference is attributed to the broker only if the adapter declares ByBroker.
func (l *Ledger) compareWithDocs(t *Target) {
	for i := range t.Findings {
		f := &t.Findings[i]
		if f.Documented == "" || f.Observed == "" || f.Documented == f.Observed {
			continue
		}
		d := Difference{
			Kind: WordsAndBroker, Claim: f.Claim, Question: f.Question,
			Left:  Side{Who: "documentation", Answer: f.Documented},
			Right: []Side{t.side(f)}, Why: f.Note,
		}
		switch declared := f.Observed == f.Declared; {
		case declared && f.By == ByBroker:
			d.Holds = "the measurement, for " + t.releases()
		case declared && f.By == ByAdapter:
			d.Kind, d.Holds = WordsAndAdapter, "the measurement, for this adapter only"
		default:
			d.Holds = "the measurement, for adapter and broker together; the cause is not known"
		}
		l.add(d)
	}
}

func (t *Target) side(f *Finding) Side {
	return Side{Who: t.Name, Versions: t.releases(), Answer: f.Observed, Finding: f}
}

// releases returns the target's versions, without the Java version and the node count.
func (t *Target) releases() string {
	here := Target{Versions: maps.Clone(t.Versions)}
	delete(here.Versions, "java")
	delete(here.Versions, "nodes")
	return here.versionList()
}

// deviationReason returns the reason of the known deviation that matches f, or "".
func (t *Target) deviationReason(f *Finding) string {
	for _, d := range t.Deviations {
		if d.Claim == f.Claim && d.Answer == f.Observed {
			return d.Reason
		}
	}
	return ""
}
