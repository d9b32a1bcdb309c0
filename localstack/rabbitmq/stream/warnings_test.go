package stream

import (
	"strings"
	"testing"

	"github.com/onceline/onceline/internal/testing/logtest"
)

func TestIgnoredFilterWarns(t *testing.T) {
	logged := logtest.Capture(t)
	inBubble(t, func(t *testing.T, s *Server) {
		r := dialRaw(t, s)
		r.create("s")
		if code := r.subscribe(1, "s", offsetSpec{kind: specFirst}, 1, "filter.0", "emea"); code != codeOK {
			t.Errorf("subscribe returned the code %d", code)
		}
	})
	if text := logged.Take(); !strings.Contains(text, "filter") {
		t.Errorf("logged %q, want a warning", text)
	}
}
