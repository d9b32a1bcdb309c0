package broker_test

import (
	"context"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/bubbletest"
)

// slowSetup is a receiver that delivers one message at a time, or can stream.
type slowSetup struct {
	broker.Receiver
	oneAtATime, streams bool
}

func (s slowSetup) As(target any) bool {
	ok := s.Receiver.As(target)
	switch target := target.(type) {
	case *broker.ReceiverLimits:
		target.OneAtATime = s.oneAtATime
	case *broker.Streamer:
		return s.streams
	}
	return ok
}

type withoutStreaming struct{ broker.Receiver }

func (withoutStreaming) Streamer() broker.Streamer { return nil }

func TestSlowSetupIsLoggedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		receiver slowSetup
		workers  int
		optOut   bool
		remedy   string // empty if nothing may be logged
	}{
		"one message at a time":         {receiver: slowSetup{oneAtATime: true}, remedy: "Entity.Partitions"},
		"one message and one worker":    {receiver: slowSetup{oneAtATime: true}, workers: 1},
		"wrapper that hides streaming":  {receiver: slowSetup{streams: true}, remedy: "broker.StreamerOf"},
		"wrapper that declines it":      {receiver: slowSetup{streams: true}, optOut: true},
		"wrapper with nothing to offer": {},
	} {
		t.Run(name, func(t *testing.T) {
			var logged strings.Builder
			defer log.SetOutput(log.Writer())
			log.SetOutput(&logged) // slog's default handler writes there
			bubbletest.Run(t, func(t *testing.T) {
				r := newRig(t, broker.Entity{})
				r.publish(100)
				c.receiver.Receiver = r.rcv.Receiver
				var receiver broker.Receiver = c.receiver
				if c.optOut {
					receiver = withoutStreaming{receiver}
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				must(t, broker.Consume(ctx, receiver, func(context.Context, *broker.Delivery) error { return nil }, broker.ConsumeOptions{Workers: c.workers}))
			})
			if text := logged.String(); strings.Count(text, "\n") != min(len(c.remedy), 1) || !strings.Contains(text, c.remedy) {
				t.Errorf("logged %q", text)
			}
		})
	}
}
