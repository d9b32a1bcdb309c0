package inspect

import (
	"cmp"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
)

// briefBytes is the length at which a value is cut.
const briefBytes = 500

// shortLine returns untrusted text as one line of limited length.
func shortLine(s string) string {
	if len(s) <= briefBytes {
		return cli.OneLine(s)
	}
	end := briefBytes
	for end > briefBytes-utf8.UTFMax && !utf8.RuneStart(s[end]) {
		end--
	}
	return fmt.Sprintf("%s… (%s bytes in all)", cli.OneLine(s[:end]), cli.Thousands(int64(len(s))))
}

// field is a line of [render]. It is left out if its value is empty.
type field struct{ name, value string }

// render formats a message for people. Each value takes one line, so that a message's content
// can't imitate another field or message.
func render(m *broker.DeadLetteredMessage, full bool, more ...field) (out []byte) {
	show := shortLine
	if full {
		show = cli.OneLine
	}
	add := func(name, value string) {
		if value != "" {
			out = fmt.Appendf(out, "%-9s %s\n", name+":", show(value))
		}
	}
	add("id", cmp.Or(m.ID, "(none)"))
	add("reason", cmp.Or(m.Reason, "(not recorded)"))
	add("topic", m.SourceTopic)
	add("source", m.Source)
	for _, f := range more {
		add(f.name, f.value)
	}
	if !m.FailedAt.IsZero() {
		add("failed", fmt.Sprintf("%s (%s ago)", formatTime(m.FailedAt), formatAge(max(time.Since(m.FailedAt), 0))))
	}
	if m.Attempts > 0 {
		add("attempts", fmt.Sprint(m.Attempts))
	}
	add("key", m.Key)
	for _, h := range m.Headers {
		if h.Key != driver.HeaderReason && h.Key != driver.HeaderSource && h.Key != driver.HeaderAttempts {
			add("header", h.Key+"="+h.Value)
		}
	}
	add("body", string(m.Body))
	return append(out, '\n')
}
