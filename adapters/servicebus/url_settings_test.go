package servicebus

import (
	"testing"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

func TestEnsureWarnsIfDuplicateDetectionDiffersFromTheURL(t *testing.T) {
	n := start(t)
	dial := func(query string) broker.Conn {
		c, err := Dial(t.Context(), n.url()+query)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { at.Close(t, c) })
		return c
	}
	off, on := dial("?duplicate-detection=false"), dial("?duplicate-detection=true")
	without := broker.Entity{Topic: "without", Group: "billing", DeadLetter: "without-dead"}
	with := broker.Entity{Topic: "with", Group: "billing", DeadLetter: "with-dead"}

	at.WantEnsureWarnings(t, off, without)
	at.WantEnsureWarnings(t, on, with)
	at.WantEnsureWarnings(t, dial(""), without)
	at.WantEnsureWarnings(t, on, without, "topic without has duplicate-detection false")
	at.WantEnsureWarnings(t, off, with, "topic with has duplicate-detection true")
}
