package main

import "testing"

func TestOnlyHiddenStateChangesAreReported(t *testing.T) {
	for statement, want := range map[string]int{
		"if err := f(); err != nil {}":           0,
		"if s.db, err = open(); err != nil {}":   0,
		"switch n = f(); { case n > 0: }":        0,
		"if s.closed = true; s.stop != nil {}":   1,
		"if s.closed = true; s.closed {}":        1,
		"if s.err = f(); s.err != nil {}":        1,
		"if m[k], ok = f(); m[k] > 0 {}":         1,
		"if a, b = 1, 2; a > 0 {}":               1,
		"if n++; n > 1 {}":                       1,
		"if n += 2; n > 1 {}":                    1,
		"if a {} else if f(); b {}":              1,
		"switch n = f(); { case other: use(n) }": 1,
		"switch f(); v.(type) {}":                1,
	} {
		found, err := check("example.go", "package p; func _() { "+statement+" }")
		if err != nil || len(found) != want {
			t.Errorf("%s: found %v (%v), want %d", statement, found, err, want)
		}
	}
}
