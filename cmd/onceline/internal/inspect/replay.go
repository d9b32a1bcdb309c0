package inspect

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
)

// Replay holds the flags of "onceline replay".
type Replay struct {
	Entity broker.Entity
	broker.ReplayOptions
	Age    time.Duration // of Since, when the flags were parsed
	Window time.Duration // of the consumers' inbox
}

// Run replays the group, and prints the result.
func (r *Replay) Run(ctx context.Context, c broker.Conn, stdout, stderr io.Writer) error {
	if r.Age > r.Window {
		cli.Warn(stderr, "--since is %s ago, but the inbox's window is %s (--window). The inbox no longer recognizes older messages, so their effects may be applied twice.",
			formatAge(r.Age), formatAge(r.Window))
	}
	stop := showProgress(stderr, func() string { return "waiting for the broker" })
	result, err := broker.Replay(ctx, c, r.Entity, r.ReplayOptions)
	stop()
	if err != nil {
		return cli.Classify(err)
	}
	if result.HistoryStart.After(r.Since) {
		cli.Warn(stderr, "the broker's history starts at %s, after --since. Earlier messages, if there were any, have expired and are not replayed.", formatTime(result.HistoryStart))
	}
	if result.Messages.Known() && result.Messages.Value == 0 { // Kafka and RabbitMQ streams accept any group
		cli.Warn(stderr, "the group has settled no message since then; check --since and the group's name")
	}
	verb, number := "replaying", "an unknown number of messages"
	if r.DryRun {
		verb = "would replay"
	}
	if result.Messages.Known() {
		number = formatFigure(result.Messages, formatMessageCount)
	}
	fmt.Fprintf(stdout, "%s %s since %s to %s\n", verb, number, formatTime(r.Since), formatEntityName(r.Entity))
	return nil
}
