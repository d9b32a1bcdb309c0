package contract_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"runtime"
	"testing"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/bubbletest"
)

// slowConn downloads 50 KB a second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 5000)])
	time.Sleep(time.Duration(n) * time.Second / 50_000)
	return n, err
}

// These modes wait only a few seconds for a response. Each message takes three.
func TestLargeMessagesArriveOverASlowLink(t *testing.T) {
	for _, m := range []mode{{name: "nats", emulator: "nats"}, {name: "kafka-share", emulator: "kafka", shareGroups: true}} {
		t.Run(m.name+"/Receive", func(t *testing.T) {
			overSlowLink(t, m, func(ctx context.Context, r broker.Receiver, handle broker.Handler) {
				for ctx.Err() == nil {
					deliveries, _ := r.Receive(ctx, 10) // the first request may time out
					for i := range deliveries {
						_ = handle(ctx, &deliveries[i])
					}
				}
			})
		})
		t.Run(m.name+"/Consume", func(t *testing.T) {
			overSlowLink(t, m, func(ctx context.Context, r broker.Receiver, handle broker.Handler) {
				_ = broker.Consume(ctx, r, handle, broker.ConsumeOptions{Workers: 1, MaxInFlight: 10, ErrorHook: func(error) {}})
			})
		})
	}
}

// overSlowLink requires receive to pass every message to its handler.
func overSlowLink(t *testing.T, m mode, receive func(context.Context, broker.Receiver, broker.Handler)) {
	emptyPools()
	defer emptyPools()
	bubbletest.Run(t, func(t *testing.T) {
		m.unordered = true
		r := newRig(t, m)
		missing := map[string]bool{}
		for i := range 4 {
			message := broker.Message{ID: fmt.Sprint(i), Body: make([]byte, 150_000)}
			rand.Read(message.Body) // so that it can't be compressed
			at.Publish(t, r.publisher, message)
			missing[message.ID] = true
		}

		slow := r.connect(func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := r.network.DialContext(ctx, network, address)
			return slowConn{c}, err
		})
		ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
		defer stop()
		receive(ctx, at.Subscribe(t, slow, r.entity), func(_ context.Context, d *broker.Delivery) error {
			delete(missing, d.ID)
			if len(missing) == 0 {
				stop()
			}
			return nil
		})
		if len(missing) > 0 {
			t.Errorf("not received: %v", missing)
		}
	})
}

// emptyPools frees the timers in the global pool of the NATS SDK, which it uses when a pull is revoked.
// A timer from another bubble would crash the process.
func emptyPools() {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one more cycle
}
