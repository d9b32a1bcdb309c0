package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
)

// matrix renders the answers of the embedded targets. If the vendor's server was tested in the
// same configuration, its answers are shown instead.
func matrix(r *report.Report) (string, error) {
	targets := embedded(r)
	var modes, bases []string
	for _, t := range targets {
		basis := "modelled"
		if real, ok := measured(r, t); ok {
			basis = "measured on " + t.Broker + " " + release(real)
		}
		modes = append(modes, t.Name)
		bases = append(bases, basis)
	}

	text := basisTable(modes, bases) + answersHeader
	for i, c := range conformance.Claims() {
		var answers []string
		for _, t := range targets {
			answers = append(answers, cell(r, t, i))
		}
		text += answersRow(string(c.ID), modes, answers)
	}
	return text, nil
}

const answersHeader = "\n| claim | usual answer | other answers |\n|---|---|---|\n"

// modeGroup has the modes that share a value.
type modeGroup struct {
	value string
	modes []string
}

// groupModes groups modes by their values, in the order of their first appearance.
func groupModes(modes, values []string) (groups []modeGroup) {
	for i, mode := range modes {
		at := slices.IndexFunc(groups, func(g modeGroup) bool { return g.value == values[i] })
		if at < 0 {
			at = len(groups)
			groups = append(groups, modeGroup{value: values[i]})
		}
		groups[at].modes = append(groups[at].modes, mode)
	}
	return groups
}

func basisTable(modes, bases []string) string {
	text := "| basis | modes |\n|---|---|\n"
	for _, g := range groupModes(modes, bases) {
		text += fmt.Sprintf("| %s | %s |\n", g.value, strings.Join(g.modes, ", "))
	}
	return text
}

// answersRow renders a claim's most frequent answer, and each other answer with its modes.
func answersRow(claim string, modes, answers []string) string {
	groups := groupModes(modes, answers)
	slices.SortStableFunc(groups, func(a, b modeGroup) int { return len(b.modes) - len(a.modes) })
	var others []string
	for _, g := range groups[1:] {
		others = append(others, fmt.Sprintf("**%s**: %s", g.value, strings.Join(abbreviate(g.modes, modes), ", ")))
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", claim, groups[0].value, strings.Join(others, "<br>"))
}

// abbreviate replaces the modes of a broker by its wildcard, if some has all of them.
func abbreviate(some, all []string) (names []string) {
	for _, mode := range some {
		siblings := expand(wildcard(mode), all)
		isMissing := func(sibling string) bool { return !slices.Contains(some, sibling) }
		if len(siblings) > 1 && !slices.ContainsFunc(siblings, isMissing) {
			mode = wildcard(mode)
		}
		names = append(names, mode)
	}
	return slices.Compact(names)
}

// wildcard returns the name that stands for all modes of mode's broker.
func wildcard(mode string) string {
	broker, _, _ := strings.Cut(mode, "-")
	return broker + `\*`
}

// expand returns the modes that a name or a wildcard stands for.
func expand(name string, all []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(mode string) bool { return mode != name && wildcard(mode) != name })
}

// sameMatrix compares two matrices. An answer that was not verifiable (?) matches any answer.
func sameMatrix(a, b string) bool {
	return maps.EqualFunc(readMatrix(a), readMatrix(b), func(x, y string) bool { return x == y || x == "?" || y == "?" })
}

// readMatrix returns the cells of a rendered matrix, by mode and claim. A mode's basis has no claim.
func readMatrix(text string) map[[2]string]string {
	cells := map[[2]string]string{}
	var modes []string
	for line := range strings.Lines(text) {
		columns := strings.Split(strings.TrimSuffix(strings.TrimPrefix(line, "| "), " |\n"), " | ")
		switch {
		case len(columns) == 2 && columns[0] != "basis":
			for mode := range strings.SplitSeq(columns[1], ", ") {
				modes = append(modes, mode)
				cells[[2]string{mode}] = columns[0]
			}
		case len(columns) == 3 && columns[0] != "claim":
			for _, mode := range modes {
				cells[[2]string{mode, columns[0]}] = columns[1]
			}
			for other := range strings.SplitSeq(columns[2], "<br>") {
				answer, names, _ := strings.Cut(strings.TrimPrefix(other, "**"), "**: ")
				for name := range strings.SplitSeq(names, ", ") {
					for _, mode := range expand(name, modes) {
						cells[[2]string{mode, columns[0]}] = answer
					}
				}
			}
		}
	}
	return cells
}

// cell returns t's answer to a claim, with a remark if it doesn't have t's usual basis.
func cell(r *report.Report, t report.Target, claim int) string {
	modelled := shown(t.Findings[claim])
	real, ok := measured(r, t)
	if !ok {
		return modelled
	}

	answer := shown(real.Findings[claim])
	switch {
	case answer == "?" && modelled == "?":
		return variantAnswer(r, t, real, claim)
	case answer == "?" && modelled == "n/a":
		return modelled
	case answer == "?":
		return modelled + " (emulator only)"
	case answer != "n/a" && answer != modelled && modelled != "?":
		return fmt.Sprintf("%s (emulator: %s)", answer, modelled)
	}
	return answer
}

// variantAnswer returns the answer of another real server like t, or "?". For example, a cluster can
// answer claims that a single node can't.
func variantAnswer(r *report.Report, t, real report.Target, claim int) string {
	for _, o := range r.Targets {
		if o.Like == t.Name && o.Real && len(o.Findings) > claim && o.Findings[claim].Verdict == report.Equal {
			who := o.Name
			if release(o) != release(real) {
				who += ", " + release(o)
			}
			return fmt.Sprintf("%s (%s)", shown(o.Findings[claim]), who)
		}
	}
	return "?"
}
