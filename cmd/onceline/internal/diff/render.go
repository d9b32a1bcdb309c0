package diff

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/onceline/onceline/cmd/onceline/internal/explain"
	"github.com/onceline/onceline/conformance"
)

// summaryLine returns a one-line summary of how many guarantees become weaker, become
// stronger, or differ in another way.
func (s *Swap) summaryLine() string {
	n := map[conformance.Direction]int{}
	for _, c := range s.markedChanges() {
		n[c.Direction]++
	}
	if s.CannotTell != "" {
		return s.CannotTell
	}
	rest := ""
	if k := len(s.Unanswered); k == 1 {
		rest = "; 1 claim has no answer on either side"
	} else if k > 1 {
		rest = fmt.Sprintf("; %d claims have no answer on either side", k)
	}
	if s.from.Limits == nil || s.to.Limits == nil {
		rest += "; limits were not compared, because a report has none"
	}
	if len(s.Changes) == 0 {
		return "no guarantee changes" + rest
	}
	var parts []string
	for _, d := range directions {
		if n[d] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n[d], d))
		}
	}
	return strings.Join(parts, ", ") + rest
}

func answerText(g conformance.Guarantee) string {
	if g.Answer == "" {
		return "no answer"
	}
	return string(g.Answer)
}

// WriteText writes swaps for a terminal.
func WriteText(w io.Writer, swaps []Swap) error {
	var b bytes.Buffer
	writeBugs(&b, swaps)
	for i, s := range swaps {
		if i > 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "From %s (%s)\nto   %s (%s)\n", s.From, s.FromOf, s.To, s.ToOf)
		if s.hasNotices() {
			writeNotices(&b, &s)
		}
		fmt.Fprintln(&b, s.summaryLine())
		for _, c := range s.Caveats {
			fmt.Fprintf(&b, "%s\n", c)
		}
		for _, c := range s.markedChanges() {
			fmt.Fprintf(&b, "\n%s %-8s %s: %s → %s\n", symbols[c.Direction], c.Direction, c.Claim, answerText(c.From), answerText(c.To))
			fmt.Fprintf(&b, "    %s\n", c.Question)
			if c.Direction != conformance.Stronger {
				fmt.Fprintf(&b, "    %s\n", c.Meaning)
			}
			if c.To.Note != "" {
				fmt.Fprintf(&b, "    On %s: %s\n", s.To, c.To.Note)
			}
		}
		for i, l := range s.Limits {
			if i == 0 {
				b.WriteString("\nLimits\n")
			}
			fmt.Fprintf(&b, "\n%s %s: %s → %s\n", symbols[s.limitDirection(l)], explain.LimitWords[l.Limit], l.Limit.Text(l.From), l.Limit.Text(l.To))
			if l.To.Note != "" {
				fmt.Fprintf(&b, "    On %s: %s\n", s.To, l.To.Note)
			}
		}
	}
	_, err := w.Write(b.Bytes())
	return err
}

// writeBugs writes the bugs of each side that comes from a report. In Markdown, the indented reasons
// are code blocks.
func writeBugs(b *bytes.Buffer, swaps []Swap) {
	write := func(role string, s side) {
		if len(s.bugs) > 0 {
			fmt.Fprintf(b, "Bugs of %s (%s):\n\n", s.Name, role)
		}
		for _, f := range s.bugs {
			for line := range strings.Lines(f.Reason) {
				fmt.Fprintf(b, "    %s\n", strings.Map(dropUnprintable, line))
			}
			b.WriteByte('\n')
		}
	}
	for _, s := range swaps {
		write("TO", s.to)
		write("FROM", s.from)
	}
}

// dropUnprintable keeps a broker's error text from sending commands to the terminal.
func dropUnprintable(c rune) rune {
	if !unicode.IsPrint(c) {
		return -1
	}
	return c
}

// writeNotices writes the opening lines for a terminal, wrapped beside their titles.
func writeNotices(b *bytes.Buffer, s *Swap) {
	const width, titleWidth = 100, 12
	fmt.Fprintf(b, "\nWhat a program will notice on %s\n", s.To)
	for _, about := range subjects {
		line := fmt.Sprintf("  %-*s", titleWidth, about.title)
		for word := range strings.FieldsSeq(s.notice(about)) {
			if len(line)+len(word) >= width {
				fmt.Fprintln(b, line)
				line = strings.Repeat(" ", 2+titleWidth)
			}
			line += " " + word
		}
		fmt.Fprintln(b, line)
	}
	b.WriteByte('\n')
}

var symbols = map[conformance.Direction]string{conformance.Weaker: "▼", conformance.Stronger: "▲", conformance.Other: "≠", conformance.Untold: "?"}

// WriteMarkdown writes swaps as Markdown tables.
func WriteMarkdown(w io.Writer, swaps []Swap) error {
	var b bytes.Buffer
	writeBugs(&b, swaps)
	for _, s := range swaps {
		fmt.Fprintf(&b, "## From %s to %s\n\n%s. From: %s. To: %s.\n\n", s.From, s.To, s.summaryLine(), s.FromOf, s.ToOf)
		for _, c := range s.Caveats {
			fmt.Fprintf(&b, "%s\n\n", c)
		}
		if s.hasNotices() {
			noticesList(&b, &s)
		}
		if len(s.Changes) > 0 {
			changesTable(&b, &s)
		}
		if len(s.Limits) > 0 {
			limitsTable(&b, &s)
		}
	}
	_, err := w.Write(b.Bytes())
	return err
}

func noticesList(b *bytes.Buffer, s *Swap) {
	fmt.Fprintf(b, "What a program will notice on %s:\n\n", s.To)
	for _, about := range subjects {
		fmt.Fprintf(b, "- **%s.** %s\n", about.title, s.notice(about))
	}
	b.WriteByte('\n')
}

func changesTable(b *bytes.Buffer, s *Swap) {
	fmt.Fprintf(b, "| | claim | %s | %s | notes |\n|---|---|---|---|---|\n", s.From, s.To)
	for _, c := range s.markedChanges() {
		know := c.To.Note
		if c.Direction != conformance.Stronger {
			know = strings.TrimSpace(c.Meaning + " " + know)
		}
		fmt.Fprintf(b, "| %s %s | `%s` | %s | %s | %s |\n", symbols[c.Direction], c.Direction, c.Claim, answerText(c.From), answerText(c.To), strings.ReplaceAll(know, "|", `\|`))
	}
	b.WriteByte('\n')
}

func limitsTable(b *bytes.Buffer, s *Swap) {
	fmt.Fprintf(b, "| | limit | %s | %s | notes |\n|---|---|---|---|---|\n", s.From, s.To)
	for _, l := range s.Limits {
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", symbols[s.limitDirection(l)], explain.LimitWords[l.Limit], l.Limit.Text(l.From), l.Limit.Text(l.To), explain.InCell(l.To.Note))
	}
	b.WriteByte('\n')
}
