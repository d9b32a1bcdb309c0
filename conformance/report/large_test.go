//go:build !race

// Much data in one goroutine, which takes the race detector ten times as long and shows
// it nothing. .ci/run runs this without it.

package report_test

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/report"
)

// A page stays below 3 MB whatever the histories are, and says what it left out.
func TestHTMLStaysSmall(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	noise := make([]byte, 120)
	r := &report.Report{}
	for i := range 3 {
		target := report.Target{Name: fmt.Sprint("t", i)}
		for j := range 10 {
			f := report.Finding{Claim: fmt.Sprint("c", j), Hop: 1, Verdict: report.Equal}
			for range 700 {
				random.Read(noise) // no compressor can make it small
				f.Evidence.History = append(f.Evidence.History, report.Event{Actor: report.Broker, Kind: "tick", Note: base64.StdEncoding.EncodeToString(noise)})
			}
			target.Findings = append(target.Findings, f)
		}
		r.Targets = append(r.Targets, target)
	}
	page := render(t, report.WriteHTML, r)
	if len(page) > 3_000_000 || len(page) < 1_000_000 {
		t.Errorf("the page has %d bytes", len(page))
	}
	if !strings.Contains(unpack(t, page), `"more":350}`) {
		t.Error("the page does not say how many events it left out")
	}
	r.Targets = r.Targets[:1]
	if page = render(t, report.WriteHTML, r); strings.Contains(unpack(t, page), `"more":3`) {
		t.Error("a page that is small enough leaves events out")
	}
}
