package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/onceline/onceline/bridge"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/internal/bridgerun"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/cmd/onceline/internal/inspect"
	"github.com/onceline/onceline/conformance/report"
)

type redriveFlags struct {
	url, topic, deadLetter, subscription string
	ids                                  bridgerun.IDsFlag
	count                                uint64
	wait                                 time.Duration
}

func newRedrive() *cobra.Command {
	var f redriveFlags
	cmd := &cobra.Command{
		Use:   "redrive --url URL --dead-letter TOPIC --topic TOPIC",
		Short: "Move dead-lettered messages back to their topic",
		Long: `Publish every message of a dead-letter topic to --topic, and remove it once the broker has it.
Messages keep their IDs, and are delivered even inside the topic's dedup window. Every group of
the topic gets them; an inbox skips them in the groups that had succeeded.

redrive first lists the messages. If --topic shares the dead-letter topic with other topics, their
messages stay and are reported. Otherwise every message is moved, whichever topic it failed in.
"onceline dead-letters redrive" can select messages, and by default never moves one to another topic.

redrive exits when no message has arrived for --wait. A message that is dead-lettered again
meanwhile is left there. After a crash, run it again: nothing is lost, and a broker that
deduplicates drops the repeats within its window.

Exit codes: 0 every message was moved, or --count was reached; 1 a message was refused, was
dead-lettered again, or belongs to another topic; 2 a wrong command line; 3 the broker is
unreachable, or redrive was interrupted.`,
		Example: `  onceline redrive --url nats://127.0.0.1:4222 --dead-letter orders.dead --topic orders
  onceline redrive --url URL --subscription 'orders/$deadletterqueue' --topic orders --count 1`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	flags := cmd.Flags()
	secretFlag(flags, &f.url, "url", urlEnv, "broker URL; see 'onceline help urls'")
	flags.StringVar(&f.topic, "topic", "", "topic to publish to")
	flags.StringVar(&f.deadLetter, "dead-letter", "", "dead-letter topic; its group "+broker.DeadLetterGroup+" is read")
	flags.StringVar(&f.subscription, "subscription", "", "native name of the dead-letter subscription, in place of --dead-letter")
	flags.Var(&f.ids, "ids", bridgerun.IDsUsage)
	flags.Uint64Var(&f.count, "count", 0, "exit after this many messages (default no limit)")
	flags.DurationVar(&f.wait, "wait", 0, "idle time before exit (default 5s; 50s for Kafka)")
	return cmd
}

func (f *redriveFlags) run(ctx context.Context, stdout, stderr io.Writer) error {
	switch {
	case f.topic == "":
		return errors.New("redrive: --topic is missing")
	case (f.deadLetter == "") == (f.subscription == ""):
		return errors.New("redrive: give either --dead-letter or --subscription")
	case f.deadLetter == f.topic:
		return errors.New("redrive: --dead-letter and --topic are the same")
	case f.wait < 0:
		return errors.New("redrive: --wait must not be negative")
	}
	c, err := connect(ctx, f.url)
	if err != nil {
		return err
	}
	defer closeAndLog(c, stderr)
	to, err := c.OpenPublisher(ctx, f.topic)
	if err != nil {
		return cli.Classify(err)
	}
	source := broker.Entity{Subscription: f.subscription}
	if f.deadLetter != "" {
		source = broker.Entity{DeadLetter: f.deadLetter}.DeadLetters()
	}
	log := cli.NewWriter(stderr)
	selective := inspect.DeadLetters{From: source, Topic: f.topic, ID: f.ids.Func(f.url)}
	if selective.IsShared(ctx, c, log) {
		defer broker.WatchErrors(c, func(err error) { cli.Warn(log, "%v", err) })()
		return selective.RedriveShared(ctx, c, f.count, stdout, log)
	}
	if ctx.Err() != nil {
		return cli.Failed(context.Cause(ctx))
	}
	from, err := broker.Subscribe(ctx, c, source, f.ids.ReceiverOptions(f.url)...)
	if err != nil {
		return cli.Classify(err)
	}
	o := bridge.Options{Redrive: true, Count: f.count, Idle: cmp.Or(f.wait, bridgerun.IdleTime(f.url)), Patience: 2 * time.Minute,
		ErrorHook: func(err error) { log.Printf("onceline: %v", err) }}
	if f.ids == "position" {
		o.ID = bridge.FromPosition(cmp.Or(f.deadLetter, f.subscription))
	}
	b := bridge.New(from, to, o)
	err = b.Run(ctx)
	s := b.Stats()
	fmt.Fprintf(stdout, "moved %d (%d stored, %d duplicate, %d accepted), %d dead-lettered again\n", s.Moved(), s.Stored, s.Duplicate, s.Accepted, s.FailedAgain)
	var stopped *bridge.StopError
	switch err = cmp.Or(err, context.Cause(ctx)); {
	case errors.As(err, &stopped):
		log.Printf("onceline: stopped: %v", err)
		return cli.ExitCode(report.ExitDifference)
	case err != nil:
		return cli.Failed(err)
	case s.FailedAgain > 0:
		return cli.ExitCode(report.ExitDifference)
	}
	return nil
}
