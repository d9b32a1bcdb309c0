package mutants

import (
	"context"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// swallowPublishErrors reports Stored for a publish whose outcome is unknown.
func swallowPublishErrors(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	next.Publish(ctx, ms, rs)
	for i := range rs {
		if rs[i].Verdict == broker.Unknown {
			rs[i] = broker.Receipt{Verdict: broker.Stored}
		}
	}
}

// changeMessages returns a publish function that applies change to a copy of each message.
func changeMessages(change func(m *broker.Message)) func(context.Context, driver.Publisher, []broker.Message, []broker.Receipt) {
	return func(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
		own := make([]broker.Message, len(ms))
		copy(own, ms)
		for i := range own {
			change(&own[i])
		}
		next.Publish(ctx, own, rs)
	}
}

// truncateID truncates the ID to 128 bytes.
func truncateID(m *broker.Message) { m.ID = m.ID[:min(len(m.ID), 128)] }

// normalizeID trims and lowercases the ID, and replaces invalid UTF-8.
func normalizeID(m *broker.Message) {
	m.ID = strings.ToValidUTF8(strings.ToLower(strings.TrimSpace(m.ID)), "\ufffd")
}

// headerAsID lets a user's Nats-Msg-Id header overwrite the ID.
func headerAsID(m *broker.Message) {
	if id := m.Headers.Get("Nats-Msg-Id"); id != "" {
		m.ID = id
	}
}

// loseHeaders removes all headers.
func loseHeaders(m *broker.Message) { m.Headers = nil }
