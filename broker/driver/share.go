package driver

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/onceline/onceline/broker"
)

// SharingPublisher is a Publisher that makes a request or a write for each call of Publish.
// New merges concurrent calls of one message each, so that they share those.
type SharingPublisher interface {
	Publisher
	// SharesRequests is read once, after opening. Merged messages must not affect
	// each other's receipts, except that a failed request fails all of them.
	SharesRequests() bool
}

// BoundedSharingPublisher is a SharingPublisher whose requests are small. Merged calls
// return together, so merging more than fits in a request would delay some of them.
type BoundedSharingPublisher interface {
	SharingPublisher
	// MaxShared is the most calls to merge. It answers from memory, and its answer may change.
	MaxShared() int
}

type sharedKey struct{}

// Shared reports whether ctx belongs to a Publish of merged calls. Their messages have no
// order among each other, even within a key, so none should wait for another.
func Shared(ctx context.Context) bool { return ctx.Value(sharedKey{}) != nil }

const (
	// alone is how many calls may be in flight before further ones are merged.
	alone = 4
	// maxSharedBody is the largest body to merge, because merging copies the body.
	maxSharedBody = 64 << 10
)

// sharer merges the calls that are ready to run at the same moment. It has no timer, and
// waits for an earlier request only to keep the order of a key.
type sharer struct {
	driver   Publisher
	topic    string
	gate     *gate // the publisher's, so that Close waits for abandoned requests
	inFlight atomic.Int32

	mu   sync.Mutex
	open *shared              // the batch that calls can still join
	left map[string][]*shared // by key: running batches with a message whose caller has given up
}

// shared is a batch of merged calls.
type shared struct {
	ctx      context.Context // ends when the last caller has left
	cancel   context.CancelFunc
	callers  atomic.Int32
	msgs     []broker.Message
	receipts []broker.Receipt
	done     chan struct{}

	// Guarded by the sharer's mutex.
	left  []string // the batch's keys in sharer.left
	ended bool
}

func (s *sharer) publish(ctx context.Context, msgs []broker.Message, receipts []broker.Receipt) {
	if err := s.awaitAbandoned(ctx, msgs); err != nil {
		for i := range receipts {
			receipts[i] = broker.Receipt{Verdict: broker.Refused, Err: err}
		}
		return
	}
	defer s.inFlight.Add(-1)
	size := s.batchSize(int(s.inFlight.Add(1)))
	if size <= 1 || len(msgs) > 1 || len(msgs[0].Body) > maxSharedBody {
		s.driver.Publish(ctx, msgs, receipts)
		return
	}
	// The request may outlive this call, so it gets a copy.
	m := msgs[0]
	m.Body, m.Headers = bytes.Clone(m.Body), slices.Clone(m.Headers)
	b, i := s.join(m, size)
	if b == nil {
		s.driver.Publish(ctx, msgs, receipts)
		return
	}
	select {
	case <-b.done:
		receipts[0] = b.receipts[i]
	case <-ctx.Done():
		receipts[0].Err = broker.Errorf(broker.ErrUnknownOutcome, context.Cause(ctx), "publish %q to %s", m.ID, s.topic)
		s.leave(b, m.Key)
	}
}

// join adds m to the open batch and returns its place. The batch is nil during Close.
func (s *sharer) join(m broker.Message, size int) (*shared, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		if !s.gate.enter() {
			return nil, 0
		}
		s.open = &shared{done: make(chan struct{}), msgs: make([]broker.Message, 0, size)}
		s.open.ctx, s.open.cancel = context.WithCancel(context.WithValue(context.Background(), sharedKey{}, true))
		go s.send(s.open)
	}
	b := s.open
	b.callers.Add(1)
	b.msgs = append(b.msgs, m)
	if len(b.msgs) == cap(b.msgs) {
		s.seal(b)
	}
	return b, len(b.msgs) - 1
}

// batchSize returns the most calls to merge. The calls in flight are spread over several
// requests, so that one is encoded while the others are on their way.
func (s *sharer) batchSize(inFlight int) int {
	if inFlight <= alone {
		return 1
	}
	n := min(max(inFlight/alone, 32), 1000)
	if d, ok := s.driver.(BoundedSharingPublisher); ok {
		n = min(n, d.MaxShared())
	}
	return n
}

// awaitAbandoned waits for the batches that may still send an abandoned message with a key
// of msgs. Otherwise that message could be stored after them.
func (s *sharer) awaitAbandoned(ctx context.Context, msgs []broker.Message) error {
	for i := range msgs {
		if msgs[i].Key == "" {
			continue
		}
		s.mu.Lock()
		batches := slices.Clone(s.left[msgs[i].Key])
		s.mu.Unlock()
		for _, b := range batches {
			select {
			case <-b.done:
			case <-ctx.Done():
				return broker.Errorf(broker.ErrUnavailable, context.Cause(ctx), "publish to %s: not sent, because an earlier message of key %q is still in flight", s.topic, msgs[i].Key)
			}
		}
	}
	return nil
}

// leave records that the caller of a message has given up. It cancels b if nobody waits for
// it any more.
func (s *sharer) leave(b *shared, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key != "" && !b.ended {
		s.left[key], b.left = append(s.left[key], b), append(b.left, key)
	}
	if b.callers.Add(-1) == 0 {
		b.cancel()
		s.seal(b)
	}
}

// seal lets no more calls join b; mu is held.
func (s *sharer) seal(b *shared) {
	if s.open == b {
		s.open = nil
	}
}

func (s *sharer) send(b *shared) {
	defer s.gate.leave()
	defer b.cancel()
	// Yield to the callers that are runnable, for as long as they keep joining.
	for n := int32(0); n < b.callers.Load(); runtime.Gosched() {
		n = b.callers.Load()
	}
	s.mu.Lock()
	s.seal(b)
	s.mu.Unlock()
	b.receipts = make([]broker.Receipt, len(b.msgs))
	s.driver.Publish(b.ctx, b.msgs, b.receipts)
	close(b.done)

	s.mu.Lock()
	defer s.mu.Unlock()
	b.ended = true
	for _, key := range b.left {
		if s.left[key] = slices.DeleteFunc(s.left[key], func(o *shared) bool { return o == b }); len(s.left[key]) == 0 {
			delete(s.left, key)
		}
	}
}
