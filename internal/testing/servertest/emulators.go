package servertest

import (
	"os"
	"testing"
)

// SkipUnlessAllEmulators skips a subtest that repeats a slow test on a further broker, unless
// ONCELINE_EMULATORS is "all".
func SkipUnlessAllEmulators(t testing.TB) {
	t.Helper()
	if os.Getenv("ONCELINE_EMULATORS") != "all" {
		t.Skip("repeats a slow test on a further broker: set ONCELINE_EMULATORS=all")
	}
}
