package main

import (
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
)

// matrixOf returns the matrix of five modes, which give these answers to every claim. The last answer
// is that of a real server for the fifth mode.
func matrixOf(t *testing.T, answers ...string) string {
	t.Helper()
	r := &report.Report{}
	for i, name := range []string{"sqs-standard", "sqs-fifo", "pubsub", "pubsub-ordered", "kafka", "kafka-local"} {
		finding := report.Finding{Observed: answers[i]}
		if answers[i] == "?" {
			finding.Verdict = report.NotVerifiable
		}
		target := report.Target{Name: name, Broker: "kafka", Kind: report.KindEmulator}
		for range conformance.Claims() {
			target.Findings = append(target.Findings, finding)
		}
		r.Targets = append(r.Targets, target)
	}
	server := &r.Targets[5]
	server.Like = "kafka"
	server.Real = true
	server.Versions = map[string]string{"kafka": "4.2.0"}

	text, err := matrix(r)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestMatrixListsTheModesThatDiffer(t *testing.T) {
	for want, answers := range map[string][]string{
		"| measured on kafka 4.2.0 | kafka |":                          {"once", "once", "once", "once", "once", "once"},
		"| once |  |":                                                  {"once", "once", "once", "once", "?", "once"},
		`| once | **twice**: sqs\* |`:                                  {"twice", "twice", "once", "once", "once", "once"},
		"| once | **twice**: pubsub |":                                 {"once", "once", "twice", "once", "once", "once"},
		"| once | **once (emulator only)**: kafka |":                   {"once", "once", "once", "once", "once", "?"},
		"| once | **?**: pubsub<br>**lost (emulator: once)**: kafka |": {"once", "once", "?", "once", "once", "lost"},
	} {
		if got := matrixOf(t, answers...); !strings.Contains(got, want) {
			t.Errorf("the matrix of %q lacks %q:\n%.400s", answers, want, got)
		}
	}
}

func TestMatricesDifferOnlyInVerifiedAnswers(t *testing.T) {
	committed := matrixOf(t, "twice", "twice", "once", "once", "once", "once")
	if !sameMatrix(committed, matrixOf(t, "twice", "?", "?", "once", "once", "once")) {
		t.Error("answers that were not verifiable count as changes")
	}
	for name, changed := range map[string]string{
		"a mode of a wildcard":         matrixOf(t, "twice", "once", "once", "once", "once", "once"),
		"a mode with the usual answer": matrixOf(t, "twice", "twice", "twice", "once", "once", "once"),
		"the emulator's answer":        matrixOf(t, "twice", "twice", "once", "once", "lost", "once"),
		"the release":                  strings.Replace(committed, "4.2.0", "4.3.0", 1),
		"a claim":                      strings.Replace(committed, "| `", "| `old.", 1),
	} {
		if sameMatrix(committed, changed) {
			t.Errorf("a change of %s is not noticed", name)
		}
	}
}
