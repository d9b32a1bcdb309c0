package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
)

// page is a section of a file that is generated from a report.
type page struct {
	file       string
	begin, end string
	make       func(*report.Report) (string, error)
	// same reports whether two versions differ only in ways that vary between runs.
	same func(a, b string) bool
}

var made = []page{
	{"README.md", "<!-- summary: go run ./.ci/check -local -write -->\n", "<!-- end of summary -->", summary, sameAnswers},
	{"docs/evidence/matrix.md", "<!-- matrix: go run ./.ci/check -local -write -->\n", "<!-- end of matrix -->", matrix, sameAnswers},
	{"docs/evidence/divergence.md", "<!-- ledger: go run ./.ci/check -local -write -->\n", "<!-- end of ledger -->", ledger, sameLedger},
	{"docs/evidence/coverage.md", "<!-- unanswered: go run ./.ci/check -local -write -->\n", "<!-- end of unanswered -->", unanswered, sameUnanswered},
	{"docs/evidence/coverage.md", "<!-- claims: go run ./.ci/check -local -write -->\n", "<!-- end of claims -->", comparisonTable, sameCounted},
}

// sameAnswers compares two matrices. A cell that was not verifiable (?) matches any answer.
func sameAnswers(a, b string) bool {
	x, y := strings.Split(a, "|"), strings.Split(b, "|")
	return slices.EqualFunc(x, y, func(a, b string) bool {
		return a == b || strings.TrimSpace(a) == "?" || strings.TrimSpace(b) == "?"
	})
}

// counts matches the parts that vary between runs: the number of claims that two targets both
// answered, and the row of a target that was compared with none.
var counts = regexp.MustCompile(`\d+ of \d+ \|( \d+ \|)?|.*\| nothing that runs here \|.*\n`)

// sameCounted compares two tables, ignoring their counts.
func sameCounted(a, b string) bool {
	return counts.ReplaceAllString(a, "") == counts.ReplaceAllString(b, "")
}

// pages checks that the generated sections match r. If write is true, it rewrites them instead.
func pages(r *report.Report, path string, write bool) error {
	var errs []error
	for _, p := range made {
		errs = append(errs, p.update(r, path, write))
	}
	return errors.Join(errs...)
}

func (p page) update(r *report.Report, path string, write bool) error {
	text, err := os.ReadFile(p.file)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(text), p.begin)
	old, after, also := strings.Cut(rest, p.end)
	if !ok || !also {
		return fmt.Errorf("%s lacks the markers of a generated section: %s…%s", p.file, strings.TrimSpace(p.begin), p.end)
	}
	now, err := p.make(r)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", p.file, err)
	case write:
		return os.WriteFile(p.file, []byte(before+p.begin+now+p.end+after), 0o644)
	case p.same(old, now):
		return nil
	}
	line, _ := report.SameLedger([]byte(old), []byte(now))
	return fmt.Errorf("%s shows another result than %s, first in %q; update it with: go run ./.ci/check -report %s -local -write", p.file, path, line, path)
}

func summary(r *report.Report) (string, error) {
	var b bytes.Buffer
	err := report.WriteCoverageTable(&b, r)
	return b.String(), err
}

// ofOneRun matches the parts of a ledger that vary between runs: the table with the number of
// compared claims, and the observations.
var ofOneRun = regexp.MustCompile(`(?m)^## Compared\n\n(\|.*\n)+\n|^  - seen .*\n`)

// ledger renders each difference with its answers and its reason.
func ledger(r *report.Report) (string, error) {
	var b bytes.Buffer
	err := report.WriteLedger(&b, r)
	return "\n" + ofOneRun.ReplaceAllString(b.String(), ""), err
}

func sameLedger(a, b string) bool { return a == b }

// columns is the number of targets per table, so that a table fits on a page.
const columns = 7

// matrix renders the answers of the embedded targets. If the vendor's server was tested in the
// same configuration, its answers are shown instead. The result has nothing that varies between
// runs.
func matrix(r *report.Report) (string, error) {
	var tables []string
	for some := range slices.Chunk(embedded(r), columns) {
		tables = append(tables, table(r, some))
	}
	return strings.Join(tables, "\n"), nil
}

// embedded returns the in-process targets, without their variants.
func embedded(r *report.Report) []report.Target {
	return slices.DeleteFunc(slices.Clone(r.Targets), func(t report.Target) bool { return t.Kind != report.KindEmulator || t.Like != "" })
}

// measured returns the first tested target that runs the vendor's server in t's configuration.
func measured(r *report.Report, t report.Target) (report.Target, bool) {
	if t.Real {
		return t, true
	}
	i := slices.IndexFunc(r.Targets, func(o report.Target) bool { return o.Like == t.Name && o.Real && len(o.Findings) > 0 })
	if i < 0 {
		return report.Target{}, false
	}
	return r.Targets[i], true
}

func table(r *report.Report, ts []report.Target) string {
	var b strings.Builder
	b.WriteString("| |")
	for _, t := range ts {
		fmt.Fprintf(&b, " %s |", t.Name)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(ts)) + "\n| *basis* |")
	for _, t := range ts {
		basis := "*modelled*"
		if real, ok := measured(r, t); ok {
			basis = "**measured**, " + release(real)
		}
		fmt.Fprintf(&b, " %s |", basis)
	}
	b.WriteByte('\n')
	for i, c := range conformance.Claims() {
		fmt.Fprintf(&b, "| `%s` |", c.ID)
		for _, t := range ts {
			fmt.Fprintf(&b, " %s |", cell(r, t, i))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// release returns the version of t's broker.
func release(t report.Target) string {
	for _, name := range []string{t.Broker, t.Broker + "-server"} {
		if v := t.Versions[name]; v != "" {
			return v
		}
	}
	return "of unknown version"
}

func cell(r *report.Report, t report.Target, claim int) string {
	modelled := shown(t.Findings[claim])
	real, ok := measured(r, t)
	if !ok {
		return modelled
	}
	answer := shown(real.Findings[claim])
	if answer == "n/a" {
		return answer
	}
	if answer == "?" {
		for _, o := range r.Targets { // a cluster can answer claims that a single node can't
			if modelled == "?" && o.Like == t.Name && o.Real && len(o.Findings) > claim && o.Findings[claim].Verdict == report.Equal {
				who := o.Name
				if release(o) != release(real) {
					who += ", " + release(o)
				}
				return fmt.Sprintf("**%s** (%s)", shown(o.Findings[claim]), who)
			}
		}
		return modelled
	}
	if answer != modelled {
		return fmt.Sprintf("**%s** (modelled: %s)", answer, modelled)
	}
	return "**" + answer + "**"
}

func shown(f report.Finding) string {
	switch f.Verdict {
	case report.Deviates:
		return f.Observed + " ≈"
	case report.NotApplicable:
		return "n/a"
	case report.NotVerifiable:
		return "?"
	}
	return f.Observed
}

// comparisonTable renders a table that compares each embedded target's answers with those of real servers
// and other emulators.
func comparisonTable(r *report.Report) (string, error) {
	var b strings.Builder
	b.WriteString("| emulator | compared with | same answer | another answer |\n|---|---|---|---|\n")
	l := report.NewLedger(r)
	for _, t := range embedded(r) {
		alone := true
		for _, p := range l.Pairs {
			if p.Embedded.Name != t.Name {
				continue
			}
			alone = false
			var other []string
			for _, d := range l.Differences {
				if d.Kind != report.WordsAndBroker && d.Left.Who == t.Name &&
					slices.ContainsFunc(d.Right, func(s report.Side) bool { return s.Who == p.Other.Name }) {
					other = append(other, "`"+d.Claim+"`")
				}
			}
			who := "another emulator"
			if p.Other.Real {
				who = "the vendor's server"
			}
			fmt.Fprintf(&b, "| %s | %s, %s %s | %d of %d | %s |\n", t.Name, p.Other.Name, who, versions(p.Other), p.Equal, p.Compared, strings.Join(other, ", "))
		}
		switch {
		case alone && t.Real:
			fmt.Fprintf(&b, "| %s | is the vendor's server, embedded | | |\n", t.Name)
		case alone:
			fmt.Fprintf(&b, "| %s | nothing that runs here | | |\n", t.Name)
		}
	}
	return b.String(), nil
}

func versions(t *report.Target) string {
	var out []string
	for name, v := range t.Versions {
		if name != "java" && name != "nodes" {
			out = append(out, name+" "+v)
		}
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}
