package inspect

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/deadletter"
)

// IsShared reports whether d.From holds messages of other topics, and also serves d.Topic. It
// serves d.Topic if it holds a message of that topic, or if the broker lists it as the
// dead-letter topic of one of its groups.
//
// IsShared warns if it can't tell, or if all messages are from other topics.
func (d *DeadLetters) IsShared(ctx context.Context, c broker.Conn, stderr io.Writer) bool {
	p := d.beginScan(c, io.Discard, stderr)
	own, other := false, ""
	err := deadletter.List(ctx, p.conn, d.From, deadletter.Filter{}, func(m broker.DeadLetteredMessage) bool {
		if m.SourceTopic == d.Topic {
			own = true
		} else if m.SourceTopic != "" {
			other = m.SourceTopic
		}
		return !own || other == ""
	})
	p.stopProgress()
	deadLettersHere := func(e broker.Entity) bool { return e.DeadLetter != "" && e.DeadLetter == d.From.Topic }
	switch {
	case other != "" && (own || slices.ContainsFunc(GroupsOf(ctx, c, d.Topic), deadLettersHere)):
		return true
	case other != "":
		cli.Warn(stderr, "messages that failed in %s are moved to %s", shortLine(other), d.Topic)
		cli.OfferInterrupt(ctx, stderr)
	case err != nil && ctx.Err() == nil && !errors.Is(err, broker.ErrNotFound):
		cli.Warn(stderr, "can't check whether other topics share the dead-letter topic, so every message is moved to %s: %v", d.Topic, err)
	}
	return false
}

// RedriveShared is "onceline redrive" for a shared dead-letter topic. It moves at most count
// messages, unless count is zero. Reaching count is a success, whatever is left.
func (d *DeadLetters) RedriveShared(ctx context.Context, c broker.Conn, count uint64, stdout, stderr io.Writer) error {
	cli.Warn(stderr, "several topics share the dead-letter topic, so only the messages of %s are moved", d.Topic)
	var moved uint64
	d.Filter.Match = func(m *broker.DeadLetteredMessage) bool {
		if count > 0 && moved == count {
			return false
		}
		if m.SourceTopic == "" || m.SourceTopic == d.Topic {
			moved++
		}
		return true
	}
	p := d.beginScan(c, stdout, stderr)
	r, err := p.remove("redrive", "moved", func(o deadletter.Options) (deadletter.Result, error) {
		return deadletter.Redrive(ctx, p.conn, d.From, d.Topic, o)
	})
	if r.OtherSource > 0 {
		cli.Warn(stderr, "don't repeat this command: once no dead letter of %[1]s is left, it may move the dead letters of other topics to %[1]s", d.Topic)
	}
	if count > 0 && uint64(r.Done) == count {
		return p.finish(err, 0)
	}
	return p.finish(err, r.OtherSource+r.Refused)
}
