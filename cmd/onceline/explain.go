package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/cmd/onceline/internal/explain"
	"github.com/onceline/onceline/cmd/onceline/targets"
	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
)

type explainFlags struct {
	json, all bool
	claims    []string
}

func newExplain() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain BROKER[@RELEASE] [TERM...] | FACT-ID...",
		Short: "Show a broker's guarantees, limits and pitfalls",
		Long: `Show where exactly-once ends on a broker or one of its modes, its limits, and five pitfalls.
The answers are what the adapter declares; nothing is run. "onceline verify" tests them.

--all and --claim print each claim's declared answer, the vendor's answer if it differs, other
answers that the vendor allows, advice, and the IDs of the facts behind it.

With terms, print the broker's facts that contain all of them, each with its sources and how
sure it is. A term may also be in the ID of a claim that cites the fact. Case, spaces and
punctuation are ignored, and short forms such as dlq and modack work too. Matching facts about
the dedup stores' databases (PG-F, RED-F) come last. A fact's ID prints that fact.

Terms also search the adapter's advice, which names settings such as Entity.Parallel. Matching
advice selects the facts that it cites, and is printed after all facts.

Where releases differ, as RabbitMQ's do, @RELEASE selects one. The default is the target's pinned
release, or else the newest.`,
		Example: `  onceline explain kafka
  onceline explain rabbitmq-stream@3.10
  onceline explain nats --claim 'settle.*'
  onceline explain kafka-share --json
  onceline explain sqs "receipt handle"
  onceline explain SQS-F-22`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: completions(func() []string { return targets.Names(targets.Known()) }, cobra.ShellCompDirectiveNoFileComp),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 || explain.IsFactID(args[0]) {
				return f.printFacts(cmd.OutOrStdout(), args)
			}
			if err := f.run(cmd.OutOrStdout(), args[0]); err != nil {
				return err
			}
			explain.WarnOfUnsupportedRelease(cmd.ErrOrStderr(), args[0])
			return nil
		},
	}
	cmd.Flags().BoolVar(&f.json, "json", false, "print the whole declaration, or the facts, as JSON")
	cmd.Flags().BoolVar(&f.all, "all", false, "print every claim")
	cmd.Flags().StringSliceVar(&f.claims, "claim", nil, "print only claims that match these globs")
	return cmd
}

// printFacts prints the facts that args select: either their IDs, or a broker and terms.
func (f *explainFlags) printFacts(w io.Writer, args []string) error {
	if f.all || len(f.claims) > 0 {
		return fmt.Errorf("--all and --claim select claims, so they can't be combined with %q", args[len(args)-1])
	}
	ts, facts, err := selectFacts(args)
	if err != nil {
		return err
	}
	if !f.json {
		explain.WriteFacts(w, facts, ts)
		if !explain.IsFactID(args[0]) {
			explain.WriteNotes(w, ts, args[1:])
		}
		return nil
	}
	if err := cli.WriteJSON(w, facts); err != nil {
		return cli.Failed(err)
	}
	return nil
}

// selectFacts returns the facts that args select, and the targets that may cite them.
func selectFacts(args []string) ([]conformance.Target, []report.Fact, error) {
	if explain.IsFactID(args[0]) {
		facts, err := explain.FactsByID(args)
		return explain.Known(), facts, err
	}
	ts, err := explain.Targets(args[0])
	if err != nil {
		return nil, nil, err
	}
	facts, err := explain.SearchFacts(ts, args[1:])
	return ts, facts, err
}

func (f *explainFlags) run(w io.Writer, arg string) error {
	ts, err := explain.Targets(arg)
	if err != nil {
		return err
	}
	if len(f.claims) > 0 {
		if err := explain.KeepClaims(ts, f.claims); err != nil {
			return err
		}
	}
	switch {
	case f.json:
		m := map[string]boundary.Boundary{}
		for _, t := range ts {
			m[t.Name] = t.Boundary
		}
		err = cli.WriteJSON(w, m)
	case f.all || len(f.claims) > 0:
		for i, t := range ts {
			if i > 0 {
				fmt.Fprintln(w)
			}
			explain.Write(w, t)
		}
	default:
		err = explain.WriteSummary(w, arg, ts)
	}
	if err != nil {
		return cli.Failed(err)
	}
	return nil
}
