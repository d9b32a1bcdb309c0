package cli

import (
	"testing"
)

func TestEscapeControlsEscapesTerminalSequences(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"plain → é\t\n":    "plain → é\t\n",
		"\x1b]0;title\a\r": `\u001b]0;title\u0007\u000d`,
		"\u009b2J\u202e":   `\u009b2J\u202e`,
		"\x9b2J":           `\x9b2J`,
	} {
		if got := string(EscapeControls([]byte(in))); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
}
