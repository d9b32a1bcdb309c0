package bridge_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/onceline/onceline/bridge"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/testing/bubbletest"
)

// distant is a destination that takes a fixed time for each call.
type distant struct {
	broker.Publisher
	delay time.Duration
	stats func() bridge.Stats

	mu                     sync.Mutex
	largestBatch, inFlight int
}

func (d *distant) Publish(ctx context.Context, msgs ...broker.Message) ([]broker.Receipt, error) {
	time.Sleep(d.delay)
	d.mu.Lock()
	d.largestBatch = max(d.largestBatch, len(msgs))
	d.inFlight = max(d.inFlight, d.stats().InHand)
	d.mu.Unlock()
	return d.Publisher.Publish(ctx, msgs...)
}

func TestDefaultBatchGrowsOnlyIfThatHelps(t *testing.T) {
	const quick = 20 * time.Millisecond
	for name, c := range map[string]struct {
		options               bridge.Options
		messages, size        int
		key                   string
		delay                 time.Duration
		minBatch, maxInFlight int
	}{
		"a backlog":          {messages: 12_000, delay: quick, minBatch: 1000, maxInFlight: 16_000},
		"a stated batch":     {options: bridge.Options{Batch: 50}, messages: 2000, delay: quick, minBatch: 50, maxInFlight: 400},
		"one key":            {messages: 1000, key: "k", delay: quick, minBatch: 1, maxInFlight: 800},
		"a slow destination": {messages: 2000, delay: 4 * time.Second, minBatch: 100, maxInFlight: 800},
		"large bodies":       {options: bridge.Options{Bytes: 1e6}, messages: 1000, size: 10_000, delay: quick, minBatch: 1, maxInFlight: 101},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				r := newRig(t, broker.Entity{Topic: "orders", Subscription: "orders/bridge", Lease: time.Minute})
				defer r.close()
				msgs := make([]broker.Message, c.messages)
				for i := range msgs {
					msgs[i] = broker.Message{ID: strconv.Itoa(i), Key: c.key, Body: make([]byte, c.size)}
				}
				_, err := r.in.Publish(t.Context(), msgs...)
				must(t, err)

				to := &distant{Publisher: r.pub, delay: c.delay}
				c.options.Count = uint64(c.messages)
				b := bridge.New(r.rcv, to, c.options)
				to.stats = b.Stats
				must(t, b.Run(t.Context()))
				if to.largestBatch < c.minBatch || to.inFlight > c.maxInFlight {
					t.Errorf("the largest batch had %d messages, and %d were in flight; want at least %d, and at most %d", to.largestBatch, to.inFlight, c.minBatch, c.maxInFlight)
				}
				if got := len(r.arrived()); got != c.messages {
					t.Errorf("%d of %d messages arrived", got, c.messages)
				}
			})
		})
	}
}

// slowSource takes a fixed time to download each message, and counts the downloads that outlast their call.
type slowSource struct {
	broker.Receiver
	perMessage time.Duration
	late       int
}

func (s *slowSource) Receive(ctx context.Context, most int) ([]broker.Delivery, error) {
	ds, err := s.Receiver.Receive(ctx, most)
	time.Sleep(time.Duration(len(ds)) * s.perMessage)
	if len(ds) > 0 && ctx.Err() != nil {
		s.late++
	}
	return ds, err
}

// On SQS, a Receive that times out returns its late messages to the broker.
func TestIdleTimeDoesNotEndTheDownloadOfAGrownBatch(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newRig(t, broker.Entity{Topic: "orders", Subscription: "orders/bridge", Lease: time.Minute})
		defer r.close()
		r.publish(1000)
		from := &slowSource{Receiver: r.rcv, perMessage: 45 * time.Millisecond}
		r.rcv = from

		_, err := r.drain(bridge.Options{Idle: 5 * time.Second})
		must(t, err)
		if got := len(r.arrived()); got != 1000 || from.late > 0 {
			t.Errorf("%d of 1000 messages arrived, and %d downloads timed out", got, from.late)
		}
	})
}
