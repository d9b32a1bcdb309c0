package nats

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/broker"
)

// maxCountLag is the age at which every consumer is assumed to have counted a message. So a quiet stream
// needs no further request.
const maxCountLag = 10 * time.Second

// correctEmptyGroup applies correctEmptyCount to the group's consumers, if all of them seem to be empty.
func (g *inspectedGroup) correctEmptyGroup(ctx context.Context) error {
	if slices.ContainsFunc(g.consumers, func(k jetstream.Consumer) bool { return unsettledCount(k.CachedInfo()) > 0 }) {
		return nil
	}
	return eachConcurrently(0, len(g.consumers), func(i int) error { return g.correctEmptyCount(ctx, g.consumers[i].CachedInfo()) })
}

// correctEmptyCount sets k.NumPending to 1 if the consumer seems to be empty, but the stream has a new
// message for it. The server confirms a publish before the consumers count it (NATS-F-705). If the
// stream's messages can't be read, the count is unchanged.
func (g *inspectedGroup) correctEmptyCount(ctx context.Context, k *jetstream.ConsumerInfo) error {
	stream := g.stream.CachedInfo()
	hasLaterMessages := stream.State.Msgs > 0 && stream.State.LastSeq > k.Delivered.Stream
	isQuiet := stream.TimeStamp.Sub(stream.State.LastTime) > maxCountLag
	if unsettledCount(k) > 0 || !hasLaterMessages || isQuiet {
		return nil
	}

	m, err := g.firstMessage(ctx, filtersOf(k.Config), messageQuery{Sequence: k.Delivered.Stream + 1})
	if g.cannotReadMessages(err) {
		return nil
	}
	if m != nil && !m.Time.Before(k.Created) { // the deliver policy has excluded an older message
		k.NumPending = 1
	}
	return err
}

// cannotReadMessages reports whether err means that this connection has no way to read the stream.
func (g *inspectedGroup) cannotReadMessages(err error) bool {
	return g.c.lookupDenied(err) || errors.Is(err, errNoTemporaryConsumer) || errors.Is(err, broker.ErrIncomplete)
}
