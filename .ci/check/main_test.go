package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/report"
)

// What was asked once more takes the place of what was asked first, and another run's
// targets, soaks, databases and facts come behind those of the first.
func TestMerge(t *testing.T) {
	equal := []report.Finding{{Claim: "settle.answer", Verdict: report.Equal}}
	weaker := []report.Finding{{Claim: "settle.answer", Verdict: report.Weaker}, {Claim: "settle.stale", Verdict: report.Equal}}
	first := &report.Report{Targets: []report.Target{{Name: "a", Findings: equal}},
		Mutants: []report.Mutant{{Name: "m", Killed: true}}, Facts: []report.Fact{{ID: "F-1"}, {ID: "F-3"}}}
	local := &report.Report{Targets: []report.Target{{Name: "b", Findings: weaker}, {Name: "c", Findings: equal}},
		Soaks:     []report.Soak{{Target: "c", Disturbance: "leader killed", Verdict: report.Failed}, {Target: "c", Disturbance: "other", Verdict: report.Equal}},
		Databases: []report.Database{{Name: "postgres"}}, Facts: []report.Fact{{ID: "F-2"}, {ID: "F-1"}}}
	again := &report.Report{Targets: []report.Target{{Name: "b", Findings: equal}},
		Soaks: []report.Soak{{Target: "c", Disturbance: "leader killed", Verdict: report.Equal}}}
	r := merge(merge(nil, first), local)
	if got := fmt.Sprint(askAgain(r)); got != "[--broker=b --broker=c --claim=settle.answer --disturbance=leader killed --embedded=false --local --soak]" {
		t.Errorf("broken are %s", got)
	}
	r = merge(r, again)
	var names, facts []string
	for _, x := range r.Targets {
		names = append(names, x.Name)
	}
	for _, f := range r.Facts {
		facts = append(facts, f.ID)
	}
	if fmt.Sprint(names, facts, len(r.Soaks), len(r.Databases), len(r.Mutants)) != "[a b c] [F-1 F-2 F-3] 2 1 1" {
		t.Errorf("%v %v, %d soaks, %d databases, %d mutants", names, facts, len(r.Soaks), len(r.Databases), len(r.Mutants))
	}
	if len(askAgain(r)) != 0 || r.Summary.Equal != 4 || r.Summary.SoaksKept != 2 {
		t.Errorf("broken are %v; %+v", askAgain(r), r.Summary)
	}
}

func TestALossIsNotAskedAgain(t *testing.T) {
	r := &report.Report{Soaks: []report.Soak{{Target: "c", Disturbance: "leader killed", Verdict: report.Weaker, Reason: "1 lost"}}}
	// Nor does it go where the soak is run again with others.
	r = merge(r, &report.Report{Soaks: []report.Soak{{Target: "c", Disturbance: "leader killed", Verdict: report.Equal}}})
	if again, err := askAgain(r), promises(r, true); again != nil || !strings.Contains(fmt.Sprint(err), "1 lost") {
		t.Errorf("asked again by %v; broken: %.200v", again, err)
	}
}

func TestNoTargetFallsSilent(t *testing.T) {
	for n, broken := range map[int]bool{mostSilent: false, mostSilent + 1: true} {
		findings := slices.Repeat([]report.Finding{{Verdict: report.NotVerifiable, Reason: "why"}}, n)
		err := promises(&report.Report{Targets: []report.Target{{Name: "a", Findings: findings}}}, false)
		if strings.Contains(fmt.Sprint(err), "a can't tell") != broken {
			t.Errorf("%d claims: %.200v", n, err)
		}
	}
}

// Of a page only that goes unchecked which is said of a further opinion that wasn't asked.
func TestAsked(t *testing.T) {
	const kept = "| `localstack-fifo` |\n- `a`: `elasticmq-fifo`\n  - why\n"
	r := &report.Report{Targets: []report.Target{{Name: "localstack-fifo"}}}
	if got := asked(r, "| `moto-fifo` |\n- `b`: `moto-fifo`\n  - why\n"+kept); got != kept {
		t.Errorf("%q", got)
	}
}

// An older report gets the cause that is declared, and only for the answers that it is
// declared of.
func TestAddCauses(t *testing.T) {
	oversize := func(declared, documented string, by report.Cause) report.Finding {
		return report.Finding{Claim: "publish.oversize", Declared: declared, Documented: documented, By: by}
	}
	r := &report.Report{Targets: []report.Target{{Name: "nats", Findings: []report.Finding{
		oversize("refused-unsent", "harms-others", ""),
		oversize("refused-by-broker", "harms-others", ""),
		oversize("refused-unsent", "refused-by-broker", ""),
		oversize("refused-unsent", "harms-others", report.ByBroker),
	}}}}
	addCauses(r)
	for i, want := range []report.Cause{report.ByAdapter, "", "", report.ByBroker} {
		if got := r.Targets[0].Findings[i].By; got != want {
			t.Errorf("finding %d is by %q, want %q", i, got, want)
		}
	}
}

func TestUnanswered(t *testing.T) {
	// A letter for each claim: answered, not applicable, or not told.
	table := func(a, b string) string {
		r := &report.Report{}
		for i, answers := range []string{a, b} {
			target := report.Target{Name: fmt.Sprint("t", i), Kind: report.KindEmulator}
			for j, claim := range []string{"p.a", "p.b.x", "p.b.y", "q.a", "r.a"} {
				f := map[byte]report.Finding{'a': {Observed: "kept"}, 'n': {Declared: string(boundary.NotApplicable)}, '?': {Verdict: report.NotVerifiable}}[answers[j]]
				f.Claim = claim
				target.Findings = append(target.Findings, f)
			}
			r.Targets = append(r.Targets, target)
		}
		text, err := unanswered(r)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	got := table("ann??", "nnna?")
	if want := "| *each of them* | | `r.a` |\n| t0 | `p.b.*` | `q.a` |\n| t1 | `p.*` |  |\n"; !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if !sameUnanswered(got, table("?nna?", "nnn?a")) {
		t.Error("what a run could not tell makes another table")
	}
	if sameUnanswered(got, table("aan??", "nnna?")) {
		t.Error("a claim that applies by now makes the same table")
	}
}

// A cell says its release where that isn't the column's.
func TestCellOfACluster(t *testing.T) {
	untold := []report.Finding{{Verdict: report.NotVerifiable}}
	for version, want := range map[string]string{"4.2": "**kept** (b-3)", "3.10": "**kept** (b-3, 3.10)"} {
		r := &report.Report{Targets: []report.Target{
			{Name: "b", Findings: untold},
			{Name: "b-local", Broker: "b", Like: "b", Real: true, Versions: map[string]string{"b": "4.2"}, Findings: untold},
			{Name: "b-3", Broker: "b", Like: "b", Real: true, Versions: map[string]string{"b": version},
				Findings: []report.Finding{{Verdict: report.Equal, Observed: "kept"}}},
		}}
		if got := cell(r, r.Targets[0], 0); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
