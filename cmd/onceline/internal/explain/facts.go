package explain

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/docs"
)

var factID = regexp.MustCompile(`(?i)^[a-z]+-f-\d+,?$`)

// IsFactID reports whether arg has the form of a fact's ID, such as SQS-F-22. It may end in a
// comma, as in a list of sources.
func IsFactID(arg string) bool { return factID.MatchString(arg) }

// FactsByID returns the facts with the given IDs.
func FactsByID(ids []string) ([]report.Fact, error) {
	var facts []report.Fact
	for _, id := range ids {
		f, ok := docs.Facts()[strings.ToUpper(strings.TrimSuffix(id, ","))]
		if !ok {
			return nil, fmt.Errorf("no fact has the ID %q; to search the facts, use 'onceline explain BROKER TERM'", id)
		}
		facts = append(facts, report.Fact(f))
	}
	return facts, nil
}

// databaseVendors are the ID prefixes of the facts about databases. Every broker's boundary may
// cite those facts for its claims about dedup stores.
var databaseVendors = []string{"MY", "PG", "RED"}

// SearchFacts returns the facts about the brokers of ts that contain every term, in their text or
// in the ID of a claim that cites them, and the sources of the notes that contain every term. It
// ignores case, spaces and punctuation, so that "receipt handle" also finds ReceiptHandle. Matching
// facts about databases come last.
func SearchFacts(ts []conformance.Target, terms []string) ([]report.Fact, error) {
	if i := slices.IndexFunc(terms, func(term string) bool { return fold(term) == "" }); i >= 0 {
		return nil, fmt.Errorf("the term %q has no letter or digit", terms[i])
	}
	vendors, citedByNote := map[string]bool{}, map[string]bool{}
	for _, t := range ts {
		for _, e := range t.Boundary.Entries {
			for _, id := range e.Sources {
				vendors[vendorOf(id)] = true
				citedByNote[id] = citedByNote[id] || containsAll(e.Note, terms)
			}
		}
	}

	var brokerFacts, databaseFacts []report.Fact
	for _, id := range slices.SortedFunc(maps.Keys(docs.Facts()), compareFactIDs) {
		if !vendors[vendorOf(id)] {
			continue
		}
		f := docs.Facts()[id]
		text := f.ID + f.Text + f.Numbers + strings.Join(claimsCiting(id, ts), " ")
		if !citedByNote[id] && !containsAll(text, terms) {
			continue
		}
		if slices.Contains(databaseVendors, vendorOf(id)) {
			databaseFacts = append(databaseFacts, report.Fact(f))
		} else {
			brokerFacts = append(brokerFacts, report.Fact(f))
		}
	}

	facts := slices.Concat(brokerFacts, databaseFacts)
	if len(facts) == 0 {
		return nil, fmt.Errorf(`no fact about %s contains "%s"; try fewer or shorter terms`, ts[0].Broker, strings.Join(terms, `" and "`))
	}
	return facts, nil
}

// synonyms maps a user's term to the words that the facts use for it. All are folded.
var synonyms = map[string][]string{
	"dlq":         {"deadletter"},
	"dlt":         {"deadletter"},
	"dlx":         {"deadletterexchange"},
	"modack":      {"modifyackdeadline"},
	"autoack":     {"autocommit", "receiveanddelete"},
	"rebalancing": {"rebalance"},
}

// containsAll reports whether text contains every term.
func containsAll(text string, terms []string) bool {
	text = fold(text)
	return !slices.ContainsFunc(terms, func(term string) bool { return !containsTerm(text, fold(term)) })
}

// containsTerm reports whether text contains term or a synonym. Both must be folded.
func containsTerm(text, term string) bool {
	contains := func(word string) bool { return strings.Contains(text, word) }
	return contains(term) || slices.ContainsFunc(synonyms[term], contains)
}

// fold returns the letters and digits of s, in lower case.
func fold(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, s)
}

// vendorOf returns the prefix of a fact's ID, such as SQS.
func vendorOf(id string) string {
	vendor, _, _ := strings.Cut(id, "-F-")
	return vendor
}

// compareFactIDs orders IDs by vendor, and then by number.
func compareFactIDs(a, b string) int {
	return cmp.Or(cmp.Compare(vendorOf(a), vendorOf(b)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// WriteFacts writes each fact with its confidence, its sources, and the claims of ts that cite it.
func WriteFacts(w io.Writer, facts []report.Fact, ts []conformance.Target) {
	for i, f := range facts {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintln(w, f.ID)
		writeWrapped(w, "  ", f.Text, unlimited)
		links := slices.DeleteFunc(slices.Clone(f.Links), func(url string) bool { return strings.Contains(f.Source, url) })
		for _, line := range [][2]string{
			{"numbers", f.Numbers},
			{"confidence", f.Confidence},
			{"source", strings.Join(append([]string{f.Source}, links...), "; ")},
			{"claims", strings.Join(claimsCiting(f.ID, ts), ", ")},
		} {
			if line[1] != "" {
				writeWrapped(w, "    ", line[0]+": "+line[1], unlimited)
			}
		}
	}
}

// WriteNotes writes the notes of ts that contain every term. Unlike the vendor's facts, notes name
// Onceline's own settings.
func WriteNotes(w io.Writer, ts []conformance.Target, terms []string) {
	for _, c := range conformance.Claims() {
		modes := map[string][]string{}
		for _, t := range ts {
			if note := t.Boundary.Entries[c.ID].Note; containsAll(note, terms) {
				modes[note] = append(modes[note], t.Name)
			}
		}
		for _, note := range slices.Sorted(maps.Keys(modes)) {
			fmt.Fprintf(w, "\nAdvice on %s%s\n", c.ID, onlyOn(modes[note], ts))
			writeWrapped(w, "  ", note, unlimited)
		}
	}
}

// claimsCiting returns the IDs of the claims for which a target of ts cites the fact.
func claimsCiting(fact string, ts []conformance.Target) []string {
	var ids []string
	for _, c := range conformance.Claims() {
		cites := func(t conformance.Target) bool { return slices.Contains(t.Boundary.Entries[c.ID].Sources, fact) }
		if slices.ContainsFunc(ts, cites) {
			ids = append(ids, string(c.ID))
		}
	}
	return ids
}
