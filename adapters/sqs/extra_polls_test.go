package sqs

import (
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/testing/bubbletest"
)

func TestDirectReceiveAdaptsItsExtraPolls(t *testing.T) {
	for name, c := range map[string]struct {
		opts    []Option
		latency time.Duration
		want    []int // the messages of each Receive
	}{
		"a quick response": {latency: 20 * time.Millisecond, want: []int{90, 170, 330, 650, 1290, 1290}},
		"a slow response":  {latency: 4 * time.Second, want: []int{90, 90, 90}},
		"max-requests":     {opts: []Option{MaxRequests(20)}, want: []int{90, 170, 210, 210}},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				conn, w, e := bubble(t, append(c.opts, FIFO(false))...)
				defer at.Close(t, conn)
				r, p := at.OpenReceiver(t, conn, e.Subscription), at.OpenPublisher(t, conn, e.Topic)
				at.Publish(t, p, at.Messages(4000, "m")...)
				w.on("ReceiveMessage", func(q *http.Request, goOn func(*http.Request) (*http.Response, error)) (*http.Response, error) {
					time.Sleep(c.latency)
					return goOn(q)
				})

				var got []int
				for range c.want {
					ds := at.TryReceive(t, r, 4000, time.Minute)
					got = append(got, len(ds))
					at.WantStates(t, at.Settle(t, r, broker.Ack, ds...), broker.Confirmed)
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("received batches of %v, want %v", got, c.want)
				}
			})
		})
	}
}

// SQS also bills the polls that return nothing.
func TestExtraPollsStartAgainAfterAnEmptyOne(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		conn, w, e := bubble(t, FIFO(false))
		defer at.Close(t, conn)
		r, p := at.OpenReceiver(t, conn, e.Subscription), at.OpenPublisher(t, conn, e.Topic)
		at.Publish(t, p, at.Messages(700, "backlog")...)
		for range 4 {
			at.Ack(t, at.TryReceive(t, r, 4000, time.Minute)...)
		}

		var polls atomic.Int32
		w.on("ReceiveMessage", func(q *http.Request, goOn func(*http.Request) (*http.Response, error)) (*http.Response, error) {
			polls.Add(1)
			return goOn(q)
		})
		at.Publish(t, p, at.Messages(10, "later")...)
		if ds := at.TryReceive(t, r, 4000, time.Minute); len(ds) != 10 || polls.Load() != 9 {
			t.Errorf("received %d messages with %d polls, want 10 with 9", len(ds), polls.Load())
		}
	})
}
