package servers

import (
	"testing"
)

func TestJavaVersion(t *testing.T) {
	for out, want := range map[string]int{
		`openjdk version "17.0.15" 2025-04-15`: 17, `java version "1.8.0_292"`: 8, `openjdk version "21-ea" 2023`: 21, "nonsense": 0,
	} {
		if _, major := javaVersion(out); major != want {
			t.Errorf("%q is %d, want %d", out, major, want)
		}
	}
}
