package main

import (
	"strings"
	"testing"
)

// A run of soaks alone has no targets.
func TestProgressStartsNothingInSilence(t *testing.T) {
	t.Parallel()
	var s strings.Builder
	if newProgress(&s, false, nil); s.Len() > 0 {
		t.Errorf("%q", s.String())
	}
}
