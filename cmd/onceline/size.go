package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/mysql"
	"github.com/onceline/onceline/dedup/postgres"
	"github.com/onceline/onceline/dedup/redis"
	"github.com/onceline/onceline/dedup/sqlite"
)

type sizeFlags struct {
	rate, retried, bytes float64
	window, commit       time.Duration
	horizon              dedup.Horizon
	restarts             int
}

func newSize() *cobra.Command {
	var f sizeFlags
	cmd := &cobra.Command{
		Use:   "size --rate RATE",
		Short: "Estimate the size and retention of a dedup store",
		Long: `Estimate how many markers a dedup store holds and how much space they take in each database.
The bytes per marker were measured with a million markers.

The horizon is the latest that a duplicate can arrive after the first copy:
--producer-retry + --redelivery + --replay. --window is how long markers are kept, and
defaults to the horizon. Give at least one of the two.

With --retried or --restarts it also estimates the duplicates per day, which you can compare
with the store's metrics.

Exit codes: 0 the window covers the horizon; 1 it does not, so duplicates could be applied;
2 a wrong command line.`,
		Example: `  onceline size --rate 2000 --window 24h
  onceline size --rate 2000 --producer-retry 1h --redelivery 4d --replay 3d
  onceline size --rate 2000 --window 7d --retried 0.0005 --restarts 20 --commit-every 5s`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd.OutOrStdout())
		},
	}
	flags := cmd.Flags()
	flags.Float64Var(&f.rate, "rate", 0, "messages per second")
	flags.DurationVar(&f.window, "window", 0, "how long markers are kept (default the horizon)")
	flags.DurationVar(&f.horizon.ProducerRetry, "producer-retry", 0, "how long a producer keeps retrying, including outages and outbox downtime")
	flags.DurationVar(&f.horizon.Redelivery, "redelivery", 0, "how long the broker redelivers an unacked message: retention, or lease times deliveries")
	flags.DurationVar(&f.horizon.Replay, "replay", 0, "age of the oldest message that an offset reset or dead-letter resubmission can replay")
	flags.Float64Var(&f.retried, "retried", 0, "fraction of publishes that are retried, from 0 to 1")
	flags.IntVar(&f.restarts, "restarts", 0, "consumer restarts and rebalances per day")
	flags.DurationVar(&f.commit, "commit-every", 5*time.Second, "interval between commits of a consumer's progress")
	flags.Float64Var(&f.bytes, "bytes", 0, "add a row for your own store with this many bytes per marker")
	return cmd
}

func (f *sizeFlags) check() error {
	switch {
	case !(f.rate > 0) || math.IsInf(f.rate, 0):
		return errors.New("size: --rate must be above zero")
	case f.window < 0 || f.horizon.ProducerRetry < 0 || f.horizon.Redelivery < 0 || f.horizon.Replay < 0 || f.commit < 0:
		return errors.New("size: durations must not be negative")
	case !(f.retried >= 0 && f.retried <= 1) || f.restarts < 0:
		return errors.New("size: --retried must be from 0 to 1, and --restarts must not be negative")
	case !(f.bytes >= 0) || math.IsInf(f.bytes, 0):
		return errors.New("size: --bytes must not be negative")
	case f.window == 0 && f.horizon.Total() == 0:
		return errors.New("size: give --window, or at least one of --producer-retry, --redelivery, --replay")
	}
	return nil
}

func (f *sizeFlags) run(stdout io.Writer) error {
	if err := f.check(); err != nil {
		return err
	}
	horizon, window := f.horizon.Total(), f.window
	if window == 0 {
		window = horizon
	}
	if horizon > 0 {
		fmt.Fprintf(stdout, "horizon  %v (producer's retries %v, redelivery %v, replay %v)\n", horizon, f.horizon.ProducerRetry, f.horizon.Redelivery, f.horizon.Replay)
	}
	one := dedup.Size(f.rate, window, 1)
	fmt.Fprintf(stdout, "window   %v\nmarkers  %s, %s written and removed a day\n\n", window, cli.Thousands(one.Markers), cli.Thousands(one.PerDay))
	table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STORE\tBYTES A MARKER\tSIZE")
	stores := []struct {
		name  string
		bytes dedup.Footprint
	}{
		{"PostgreSQL, with the time of the event", postgres.TimedMarkerBytes},
		{"PostgreSQL, without", postgres.MarkerBytes},
		{"SQLite, with the time of the event", sqlite.TimedMarkerBytes},
		{"SQLite, without", sqlite.MarkerBytes},
		{"MariaDB, with the time of the event", mysql.TimedMarkerBytes},
		{"MariaDB, without", mysql.MarkerBytes},
		{"Redis, in memory", redis.RecordBytes},
		{"stored position", 0},
	}
	if f.bytes > 0 {
		stores = append(stores, struct {
			name  string
			bytes dedup.Footprint
		}{"your own", dedup.Footprint(f.bytes)})
	}
	for _, s := range stores {
		if s.bytes == 0 {
			fmt.Fprintf(table, "%s\t-\ta row for each partition\n", s.name)
			continue
		}
		fmt.Fprintf(table, "%s\t%.0f\t%s\n", s.name, float64(s.bytes), formatBytes(dedup.Size(f.rate, window, s.bytes).Bytes))
	}
	if err := table.Flush(); err != nil {
		return cli.Failed(err)
	}
	if f.retried > 0 || f.restarts > 0 {
		producer, redelivery := dedup.Duplicates(f.rate, f.retried, f.restarts, f.commit)
		fmt.Fprintf(stdout, "\nexpected duplicates per day: about %s from producer retries and %s from redelivery\n", cli.Thousands(int64(math.Round(producer))), cli.Thousands(int64(math.Round(redelivery))))
	}
	if err := f.horizon.Check(window); err != nil {
		fmt.Fprintf(stdout, "\nThe window is too short: %v\n", err)
		return cli.ExitCode(report.ExitDifference)
	}
	return nil
}

// formatBytes formats a number of bytes with a suitable unit.
func formatBytes(n int64) string {
	f, unit := float64(n), "B"
	for _, u := range []string{"kB", "MB", "GB", "TB", "PB"} {
		if f < 1000 {
			break
		}
		f, unit = f/1000, u
	}
	return fmt.Sprintf("%.1f %s", f, unit)
}
