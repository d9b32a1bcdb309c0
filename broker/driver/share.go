package driver

import (
	"context"

	"github.com/onceline/onceline/broker"
)

// MergingPublisher is a Publisher whose requests can carry the messages of several calls.
// New merges concurrent calls of one message each, and passes them to PublishMerged.
type MergingPublisher interface {
	Publisher
	// MergeRule returns which calls may share a request with the call that publishes m.
	// It is called concurrently, must not block, and must not keep m.
	MergeRule(m *broker.Message) MergeRule
	// PublishMerged is Publish for the messages of merged calls, which have no order among
	// each other. The calls return together, so it should send only one request.
	//
	// It must call begin just before the first byte of a message is written, and after
	// any wait for a connection. If begin returns false, a caller has given up: nothing may
	// be sent, and the receipts must be Refused. If the rule has SameContext set, begin
	// always returns true and may be ignored.
	//
	// It may leave the receipt of a message zero if that is definitely not stored, for
	// example because another message was invalid. The message is then passed to Publish.
	PublishMerged(ctx context.Context, msgs []broker.Message, receipts []broker.Receipt, begin func() bool)
}

// MergeRule describes the requests that a message can share. The zero value merges nothing.
type MergeRule struct {
	// Messages is how many messages of this size fit in one request.
	Messages int
	// Group separates messages that can't share a request, such as those of two partitions.
	Group string
	// SameContext merges only calls that pass the same context, which the request then gets.
	// Set it if the application's middleware may read the context, or if the adapter can't
	// tell when a request is written. Otherwise a request for calls with different contexts
	// has a context without values.
	SameContext bool
}

// SharingPublisher is a Publisher that sends a request or a write for each call of Publish.
// New merges concurrent calls of one message each if they pass the same context.
// Implement [MergingPublisher] instead to merge other calls too.
type SharingPublisher interface {
	Publisher
	// SharesRequests reports whether calls may be merged. It is called once, after opening. If
	// it returns true, merged messages must not affect each other's receipts, except that a
	// failed request fails all of them.
	SharesRequests() bool
}

// BoundedSharingPublisher is a SharingPublisher whose requests are small. Merged calls
// return together, so merging more than fits in a request would delay some of them.
type BoundedSharingPublisher interface {
	SharingPublisher
	// MaxShared is the most calls to merge. It must not block, and its result may change.
	MaxShared() int
}

type sharedKey struct{}

// Shared reports whether ctx belongs to a [SharingPublisher]'s Publish of merged calls.
// Their messages have no order among each other, even within a key, so none should wait
// for another.
func Shared(ctx context.Context) bool { return ctx.Value(sharedKey{}) != nil }

// sharing adapts a SharingPublisher to MergingPublisher.
type sharing struct{ Publisher }

func (s sharing) MergeRule(*broker.Message) MergeRule {
	rule := MergeRule{Messages: maxMerged, SameContext: true}
	if d, ok := s.Publisher.(BoundedSharingPublisher); ok {
		rule.Messages = d.MaxShared()
	}
	return rule
}

func (s sharing) PublishMerged(ctx context.Context, msgs []broker.Message, receipts []broker.Receipt, _ func() bool) {
	s.Publish(context.WithValue(ctx, sharedKey{}, true), msgs, receipts)
	for i := range receipts {
		if receipts[i].Verdict == broker.Unknown && receipts[i].Err == nil {
			// From Publish, a zero receipt means Unknown. From PublishMerged, it would mean
			// that the message is to be sent again, so add an error.
			receipts[i].Err = broker.Errorf(broker.ErrUnknownOutcome, nil, "publish %q: the adapter gave no reason", msgs[i].ID)
		}
	}
}

// asMerging returns d as a MergingPublisher, or nil if its calls aren't merged.
func asMerging(d Publisher) MergingPublisher {
	if m, ok := d.(MergingPublisher); ok {
		return m
	}
	if s, ok := d.(SharingPublisher); ok && s.SharesRequests() {
		return sharing{d}
	}
	return nil
}
