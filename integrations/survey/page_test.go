package main

import "testing"

func TestCompareIgnoresDuplicatesButNotLosses(t *testing.T) {
	const safe = "| Claim | A | B |\n"
	if err := compare(safe, safe+"| `publish.repeat` | ✓ | ⚠ duplicate |\n"); err != nil {
		t.Errorf("a new duplicate: %v", err)
	}
	for _, cell := range []string{"**✗ lose**", "untested"} {
		if compare(safe, safe+"| `publish.repeat` | ✓ | "+cell+" |\n") == nil {
			t.Errorf("a new row with %q is not noticed", cell)
		}
	}
}
