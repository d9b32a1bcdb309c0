package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/cmd/onceline/internal/explain"
	"github.com/onceline/onceline/cmd/onceline/targets"
)

type explainFlags struct {
	json, all bool
	claims    []string
}

func newExplain() *cobra.Command {
	var f explainFlags
	cmd := &cobra.Command{
		Use:   "explain BROKER[@RELEASE]",
		Short: "Show a broker's guarantees, limits and pitfalls",
		Long: `Show where exactly-once ends on a broker or one of its modes, its limits, and five pitfalls.
The answers are what the adapter declares; nothing is run. "onceline verify" tests them.

--all and --claim print each claim's declared answer, the vendor's answer if it differs, advice,
and the IDs of the sources in docs/evidence/facts.md.

Where releases differ, as RabbitMQ's do, @RELEASE selects one. The default is the target's pinned
release, or else the newest.`,
		Example: `  onceline explain kafka
  onceline explain rabbitmq-stream@3.10
  onceline explain nats --claim 'settle.*'
  onceline explain kafka-share --json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completions(func() []string { return targets.Names(targets.Known()) }, cobra.ShellCompDirectiveNoFileComp),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd.OutOrStdout(), args[0])
		},
	}
	cmd.Flags().BoolVar(&f.json, "json", false, "print the whole declaration as JSON")
	cmd.Flags().BoolVar(&f.all, "all", false, "print every claim")
	cmd.Flags().StringSliceVar(&f.claims, "claim", nil, "print only claims that match these globs")
	return cmd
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
