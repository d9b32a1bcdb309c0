package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/cmd/onceline/ratios"
	"github.com/onceline/onceline/conformance/report"
)

type ratiosFlags struct {
	o    ratios.Options
	list bool
}

func newRatios() *cobra.Command {
	var f ratiosFlags
	cmd := &cobra.Command{
		Use:    "ratios",
		Short:  "Measure the speed and size of the dedup stores",
		Hidden: true, // for maintainers; "make bench-stores" runs it
		Long: `Measure the dedup stores on this machine and compare them with fixed targets: the
speedup from batching, the overhead over hand-written SQL, the cost of failing effects, the time
to drop a day of markers, and the bytes per marker. PostgreSQL and Redis (or Valkey) are started
on private ports if they are installed.

Each ratio is the median of 20 pairs of alternating runs, with a 95% confidence interval. Slow
measurements are repeated less often; column N gives the count.

--quick drops two days instead of six, allows a 10% margin, and repeats a measurement whose whole
interval misses that margin.

Exit codes: 0 every target was met; 1 a target was missed; 2 a wrong command line; 3 something
could not be measured, for example because a server is missing.`,
		Example: `  onceline ratios
  onceline ratios --only 'sqlite.*'
  onceline ratios --quick`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&f.o.Only, "only", nil, "run only measurements that match these globs")
	flags.BoolVar(&f.o.Quick, "quick", false, "measure less, and allow a 10% margin")
	flags.IntVar(&f.o.Pairs, "pairs", 20, "pairs of runs per ratio")
	flags.IntVar(&f.o.Markers, "markers", 1_000_000, "markers in a full table")
	flags.BoolVar(&f.list, "list", false, "list the measurements without running them")
	return cmd
}

func (f *ratiosFlags) check() error {
	switch {
	case f.o.Pairs < 1 || f.o.Markers < 1:
		return errors.New("ratios: --pairs and --markers must be at least 1")
	}
	for _, pattern := range f.o.Only {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("ratios: --only %q: %w", pattern, err)
		}
		found := false
		for _, p := range ratios.Promises() {
			ok, _ := path.Match(pattern, p.Name)
			found = found || ok
		}
		if !found {
			return fmt.Errorf("ratios: --only %q matches no measurement; see onceline ratios --list", pattern)
		}
	}
	return nil
}

func (f *ratiosFlags) run(ctx context.Context, stdout, stderr io.Writer) error {
	if err := f.check(); err != nil {
		return err
	}
	table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	if f.list {
		fmt.Fprintln(table, "NAME\tPROMISE\tWHAT")
		for _, p := range ratios.Promises() {
			fmt.Fprintf(table, "%s\t%s\t%s\n", p.Name, p.Bounds(), p.What)
		}
		return flushTable(table)
	}
	began := time.Now()
	f.o.Progress = func(format string, a ...any) {
		fmt.Fprintf(stderr, "%5.1f s  %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, a...))
	}
	var results []ratios.Result
	ratios.Measure(ctx, f.o, func(r ratios.Result) {
		results = append(results, r)
		if r.Err == nil {
			f.o.Progress("%s: %.4g %s, %s", r.Name, r.Median, r.Unit, formatVerdict(r))
		}
	})
	fmt.Fprintln(table, "NAME\tPROMISE\tMEDIAN\t95 %\tN\t\tWHAT")
	missed, unknown := 0, 0
	for _, r := range results {
		switch {
		case r.Err != nil:
			unknown++
			fmt.Fprintf(table, "%s\t%s\t-\t-\t0\tunknown\t%s\n", r.Name, r.Bounds(), r.What)
			continue
		case !r.Kept:
			missed++
		}
		fmt.Fprintf(table, "%s\t%s\t%.4g\t%.4g to %.4g\t%d\t%s\t%s\n", r.Name, r.Bounds(), r.Median, r.Low, r.High, r.N, formatVerdict(r), r.What)
	}
	if err := flushTable(table); err != nil {
		return err
	}
	fmt.Fprintln(stdout)
	for _, r := range results {
		switch {
		case r.Err != nil:
			fmt.Fprintf(stdout, "%s: %v\n", r.Name, r.Err)
		case r.Detail != "":
			fmt.Fprintf(stdout, "%s: %s\n", r.Name, r.Detail)
		}
	}
	if _, err := fmt.Fprintf(stdout, "\n%d of %d promises kept, %d missed, %d unknown; %.0f s\n", len(results)-missed-unknown, len(results), missed, unknown, time.Since(began).Seconds()); err != nil {
		return cli.Failed(err)
	}
	switch {
	case missed > 0:
		return cli.ExitCode(report.ExitDifference)
	case unknown > 0:
		return cli.ExitCode(report.ExitUnknown)
	}
	return nil
}

func formatVerdict(r ratios.Result) string {
	s := "MISSED"
	if r.Kept {
		s = "kept"
		if !r.Met(r.Median, false) {
			s = "within the gate"
		}
	}
	if r.Again {
		s += ", second try"
	}
	return s
}

// flushTable flushes a table, and returns a write error as a failure of the run.
func flushTable(table *tabwriter.Writer) error {
	if err := table.Flush(); err != nil {
		return cli.Failed(err)
	}
	return nil
}
