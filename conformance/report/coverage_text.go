package report

import (
	"cmp"
	"io"
	"slices"
	"strings"
)

// coverageColumn is one column of the summary table. A column that is left out of the table is
// called folded, and is printed as text below it.
type coverageColumn struct {
	head, label string // the column's heading in the table, and its label when it is folded
	fold        int    // if the table is too wide, columns are folded in ascending order of fold; 0 for never
	cell        func(*Coverage) Statement
}

var (
	testedOnColumn = coverageColumn{"tested on", "Tested on", 1, func(c *Coverage) Statement { return Statement{Text: c.TestedOn} }}
	ackColumn      = coverageColumn{"ack", "Hop 2, ack", 2, func(c *Coverage) Statement { return c.Ack }}
	endsAtColumn   = coverageColumn{"ends at", "Exactly-once ends at", 0, func(c *Coverage) Statement { return Statement{Text: cmp.Or(c.EndsAtPartial, c.EndsAt)} }}
)

// coverageColumns show the guarantees of the broker by itself, without a fence or an inbox.
var coverageColumns = []coverageColumn{
	testedOnColumn,
	{"retried publish", "Hop 1, retried publish", 7, func(c *Coverage) Statement { return c.RetriedPublish }},
	ackColumn,
	{"late ack", "Hop 2, late ack", 5, func(c *Coverage) Statement { return c.VendorLateAck }},
	{"redelivered after ack", "Hop 2, redelivery after ack", 6, func(c *Coverage) Statement { return c.AfterAck }},
	{"effect after a crash", "Hop 3, crash after the effect", 3, func(c *Coverage) Statement { return c.Crash }},
	{"read-process-write", "Read-process-write", 4, func(c *Coverage) Statement { return c.ReadProcessWrite }},
	endsAtColumn,
}

// oncelineColumns show the guarantee of each hop with Onceline's fence or inbox. They are always
// printed below the table.
var oncelineColumns = []coverageColumn{
	{label: "Hop 1, second copy, with inbox", cell: func(c *Coverage) Statement { return c.CopyWithInbox }},
	{label: "Hop 2, late ack, with fence", cell: func(c *Coverage) Statement { return c.LateAck }},
	{label: "Hop 3, crash, with inbox", cell: func(c *Coverage) Statement { return c.CrashWithInbox }},
}

// coverageTerms defines the words of the summary.
const coverageTerms = "Exactly-once ends at the last stop that a message reaches without loss or duplicates. " +
	"A late ack arrives while another consumer holds the message. " +
	"Read-process-write acks a message and publishes its results to the same broker. " +
	"Windows are the brokers' defaults."

// marked formats s for a table cell: the symbol of s.Risk, then s.Text, then the symbol of
// s.Verdict. It omits the last symbol if the verdict is empty or Equal.
func (s Statement) marked() string {
	return strings.TrimSpace(s.Risk.Symbol() + " " + oneLine(s.Text) + " " + s.differs())
}

func (s Statement) differs() string {
	v := s.shownVerdict()
	if v == "" || v == Equal {
		return ""
	}
	return v.Symbol()
}

// coverageLegend explains the marks and terms of rows.
func coverageLegend(rows []Coverage) string {
	legend := riskLegend(Safe, MayDuplicate, MayLose)
	for _, v := range []Verdict{Weaker, belowBaseline, Stronger, Deviates, bug} {
		if slices.ContainsFunc(rows, func(c Coverage) bool {
			return slices.ContainsFunc(slices.Concat(coverageColumns, oncelineColumns), func(col coverageColumn) bool { return col.cell(&c).shownVerdict() == v })
		}) {
			legend += ", " + v.Symbol() + " " + v.Words()
		}
	}
	legend += ". " + coverageTerms
	if slices.ContainsFunc(rows, func(c Coverage) bool { return c.TestedOn == testedOnEmulator }) {
		return "Emulators prove nothing about the real services. " + legend
	}
	return legend
}

// WriteCoverageTable writes where exactly-once ends as one Markdown table with a row per
// broker mode, followed by what Onceline adds and the legend. If several targets of r tested
// the same mode, a real server's answers are preferred to an emulator's.
func WriteCoverageTable(w io.Writer, r *Report) error {
	m := &markdown{}
	m.coverage(r.mapStrings(escapeInvisible).Coverage)
	_, err := w.Write(m.b.Bytes())
	return err
}

// coverage writes the summary. Columns that differ between modes form a table, and the other
// columns form a list below it. The ack column is left out, because an unconfirmed ack also
// appears in the column "redelivered after ack".
func (m *markdown) coverage(cs []Coverage) {
	heads, rows := []string{"broker mode"}, mapSlice(cs, func(c Coverage) []string { return []string{mdText(c.Mode)} })
	var constant []coverageColumn
	for _, col := range coverageColumns {
		switch {
		case col.head == ackColumn.head:
		case len(cs) > 1 && len(groupRows(col, cs)) == 1:
			constant = append(constant, col)
		default:
			heads = append(heads, col.head)
			for i := range cs {
				text := mdText(col.cell(&cs[i]).marked())
				if col.head == endsAtColumn.head {
					text = "**" + text + "**"
				}
				rows[i] = append(rows[i], text)
			}
		}
	}
	list := func(heading string, cols []coverageColumn) {
		if len(cols) == 0 {
			return
		}
		m.line("%s\n", heading)
		for _, col := range cols {
			texts := mapSlice(foldRows(col, cs), func(s Statement) string { return s.Text })
			m.line("- %s: %s", col.label, mdText(strings.Join(texts, "; ")))
		}
		m.line("")
	}
	m.table(heads, rows)
	list("The same on every broker:", constant)
	list("What Onceline adds:", oncelineColumns)
	m.line("%s\n", coverageLegend(cs))
}

// WriteCoverage writes rows as a table for a terminal. A column that is the same in every
// row, or that does not fit, becomes a sentence below the table. If no row's target was reached,
// it writes nothing.
func WriteCoverage(w io.Writer, rows []Coverage, opts MatrixOptions) error {
	m := newMatrix(&Report{}, opts)
	m.coverage(rows)
	_, err := w.Write(m.b.Bytes())
	return err
}

// anyReached reports whether the target of at least one row was reached.
func anyReached(rows []Coverage) bool {
	return slices.ContainsFunc(rows, func(c Coverage) bool { return c.TestedOn != notReached })
}

func (m *matrix) coverage(rows []Coverage) {
	if !anyReached(rows) {
		return
	}
	table, folded := m.foldColumns(rows)
	if len(table) > 1 {
		// The main answer precedes a table that lacks it.
		if at := slices.IndexFunc(folded, func(col coverageColumn) bool { return col.head == endsAtColumn.head }); at >= 0 {
			m.foldedColumn(endsAtColumn, rows)
			m.line("")
			folded = slices.Delete(folded, at, at+1)
		}
		for i := -1; i < len(rows); i++ {
			var cells []string
			for _, col := range table {
				text, style := strings.ToUpper(col.head), styleBold
				if i >= 0 {
					s := col.cell(&rows[i])
					text, style = s.marked(), riskTable[s.Risk].ansi
				}
				text = clip(text, m.columnWidth(col, rows))
				cells = append(cells, m.style(style, text)+strings.Repeat(" ", m.columnWidth(col, rows)-columns(text)))
			}
			m.line(strings.Join(cells, strings.Repeat(" ", columnGap)))
		}
		m.line("")
	} else if rows[0].TestedOn != "" { // otherwise the rows come from DeclaredCoverage, whose caller prints a heading
		m.paragraph(styleBold, strings.Join(mapSlice(rows, func(c Coverage) string { return escapeInvisible(c.Mode) }), ", "))
	}
	for _, col := range folded {
		m.foldedColumn(col, rows)
	}
	m.paragraph(styleBold, "What Onceline adds")
	for _, col := range oncelineColumns {
		m.foldedColumn(col, rows)
	}
	m.paragraph(styleDim, coverageLegend(rows))
}

// foldColumns decides which columns fit into the terminal's table, and which are printed below
// it. The table's first column is the broker mode. A column that is the same in all rows is
// always folded.
func (m *matrix) foldColumns(rows []Coverage) (table, folded []coverageColumn) {
	mode := coverageColumn{head: "broker mode", cell: func(c *Coverage) Statement { return Statement{Text: escapeInvisible(c.Mode)} }}
	for upTo := 0; upTo < len(coverageColumns); upTo++ {
		table, folded = []coverageColumn{mode}, nil
		width := m.columnWidth(mode, rows)
		for _, col := range coverageColumns {
			if len(groupRows(col, rows)) == 1 || col.fold > 0 && col.fold <= upTo {
				folded = append(folded, col)
				continue
			}
			table = append(table, col)
			width += columnGap + m.columnWidth(col, rows)
		}
		if width <= m.width {
			break
		}
	}
	return table, folded
}

func (m *matrix) columnWidth(col coverageColumn, rows []Coverage) int {
	width := columns(col.head)
	for i := range rows {
		width = max(width, columns(col.cell(&rows[i]).marked()))
	}
	return min(width, m.width-columnGap-len(notTested))
}

// rowGroup lists the broker modes that have the same text in a column.
type rowGroup struct {
	Statement
	modes []string
}

// groupRows groups the modes by their text in col, with the largest group last.
func groupRows(col coverageColumn, rows []Coverage) []rowGroup {
	var groups []rowGroup
	for i := range rows {
		s := col.cell(&rows[i])
		at := slices.IndexFunc(groups, func(g rowGroup) bool { return g.marked() == s.marked() })
		if at < 0 {
			at, groups = len(groups), append(groups, rowGroup{Statement: s})
		}
		groups[at].modes = append(groups[at].modes, escapeInvisible(rows[i].Mode))
	}
	slices.SortStableFunc(groups, func(a, b rowGroup) int { return cmp.Compare(len(a.modes), len(b.modes)) })
	return groups
}

// foldRows condenses a column into one statement per distinct answer. Each text includes the
// answer's symbols and the broker modes that gave it, as in "✓ refused (nats, sqs-fifo)".
func foldRows(col coverageColumn, rows []Coverage) (answers []Statement) {
	groups := groupRows(col, rows)
	for i, g := range groups {
		text := g.marked()
		switch {
		case text == "":
			return nil
		case len(rows) == 1:
		case len(groups) == 1:
			text += " (all modes)"
		case i == len(groups)-1 && len(g.modes) > 2:
			text += " (all other modes)"
		default:
			text += " (" + strings.Join(g.modes, ", ") + ")"
		}
		answers = append(answers, Statement{Text: text, Risk: g.Risk})
	}
	return answers
}

// foldedColumn writes col as text below the summary table. It writes the column's label, and a
// line for each distinct answer.
func (m *matrix) foldedColumn(col coverageColumn, rows []Coverage) {
	const labelWidth = 31
	label, indent := col.label, labelWidth
	if m.width < 2*labelWidth {
		m.line(label)
		label, indent = "", columnGap
	}
	for _, s := range foldRows(col, rows) {
		for _, l := range wrap(s.Text, m.width-indent) {
			m.line(pad(label, indent) + m.style(riskTable[s.Risk].ansi, l))
			label = ""
		}
	}
}
