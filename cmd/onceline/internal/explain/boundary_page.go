package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance"
)

// boundaryPage returns the page of one broker. It lists the first mode in full. For each other
// mode, it lists only the rows that differ from the most similar mode above it.
func boundaryPage(product string, modes []conformance.Target) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s# Where exactly-once ends: %s\n\nEach table gives the adapter's declared answer to a [claim](../claims.md), the vendor's answer if it differs, the supporting [facts](../facts.md), and advice. `onceline explain %[2]s` prints a summary, and `onceline verify --broker %[2]s` tests the answers. Known differences are in [divergence.md](../divergence.md).\n", Generated, product)
	if len(modes) > 1 {
		fmt.Fprintf(&b, "\nThe first mode has every row. The other modes have only the rows that differ. `onceline explain %s --all` prints every answer of one mode.\n", modes[len(modes)-1].Name)
	}
	firstHeading := map[string]string{} // by the tables of an earlier release
	for i, t := range modes {
		fmt.Fprintf(&b, "\n## %s\n\n%s.", t.Name, strings.TrimSuffix(t.Boundary.Of, "."))
		if i == 0 {
			b.WriteString("\n" + tables(t.Boundary, boundary.Boundary{}))
		} else {
			base := slices.MinFunc(modes[:i], func(x, y conformance.Target) int {
				return len(tables(t.Boundary, x.Boundary)) - len(tables(t.Boundary, y.Boundary))
			})
			fmt.Fprintf(&b, " Rows that are not listed here are the same as for [%s](#%[1]s).\n%s", base.Name, tables(t.Boundary, base.Boundary))
		}
		for _, e := range t.Boundary.Earlier {
			heading := t.Name + " before " + e.Before
			fmt.Fprintf(&b, "\n### %s\n\n%s.", heading, strings.TrimSuffix(e.Of, "."))
			rows := tables(boundary.Boundary{Entries: e.Entries, Limits: e.Limits}, boundary.Boundary{})
			switch first, repeated := firstHeading[rows]; {
			case rows == "":
				b.WriteString(" These releases add no differences.\n")
			case repeated:
				fmt.Fprintf(&b, " The rows of [%s](#%s) apply here too.\n", first, strings.NewReplacer(" ", "-", ".", "").Replace(first))
			default:
				firstHeading[rows] = heading
				b.WriteString(" These rows differ:\n" + rows)
			}
		}
	}
	return b.String()
}

// tables returns the tables of the claims and limits in which b differs from base, in the
// catalogue's order. A table without rows is omitted.
func tables(b, base boundary.Boundary) string {
	var claims, limits string
	for _, c := range conformance.Claims() {
		if row := claimRow(b, c.ID); row != claimRow(base, c.ID) {
			claims += row
		}
	}
	for _, n := range boundary.LimitNames() {
		if row := limitRow(b, n); row != limitRow(base, n) {
			limits += row
		}
	}
	if claims != "" {
		claims = "\n| claim | declared | documented | facts | notes |\n|---|---|---|---|---|\n" + claims
	}
	if limits != "" {
		limits = "\n| limit | | facts | notes |\n|---|---|---|---|\n" + limits
	}
	return claims + limits
}

func claimRow(b boundary.Boundary, c boundary.Claim) string {
	e, ok := b.Entries[c]
	if !ok {
		e.Declared = "not declared"
	}
	if e.Documented == e.Declared {
		e.Documented = ""
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", c, e.Declared, e.Documented, InCell(strings.Join(e.Sources, ", ")), InCell(e.Note))
}

func limitRow(b boundary.Boundary, n boundary.LimitName) string {
	l, ok := b.Limits[n]
	text := "not declared"
	if ok {
		text = n.Text(l)
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", LimitWords[n], text, InCell(strings.Join(l.Sources, ", ")), InCell(l.Note))
}
