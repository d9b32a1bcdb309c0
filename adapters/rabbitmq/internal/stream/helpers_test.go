package stream

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/rabbittest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/testing/sidebyside"
	emulator "github.com/onceline/onceline/localstack/rabbitmq/stream"
)

func TestMain(m *testing.M) {
	sidebyside.Tests(6)
	rabbittest.Main(m)
}

// dialErr connects as the public package does.
func dialErr(ctx context.Context, url string, opts ...config.Option) (broker.Conn, error) {
	s, err := rabbittest.Settings(url, opts...)
	if err != nil {
		return nil, err
	}
	c, err := Dial(ctx, s)
	if err != nil {
		return nil, err
	}
	return driver.New(c), nil
}

func dialVirtual(t *testing.T, v *rabbittest.Virtual, opts ...config.Option) broker.Conn {
	t.Helper()
	return dialStreams(t, "rabbitmq://localhost/?queue=stream", append(opts, config.Dialer(v.Connect))...)
}

// streamServer starts an emulator on a free port of the loopback.
func streamServer(t testing.TB, opts ...emulator.Option) (*emulator.Server, string) {
	t.Helper()
	s := emulator.New(opts...)
	_, port, _ := net.SplitHostPort(at.Serve(t, s))
	return s, "rabbitmq://127.0.0.1/?queue=stream&stream-port=" + port
}

func dialStreams(t testing.TB, url string, opts ...config.Option) broker.Conn {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), at.Timeout)
	defer cancel()
	c, err := dialErr(ctx, url, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), at.Timeout)
		defer cancel()
		if err := c.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return c
}

var streamNames atomic.Int64

// streamMessages makes n messages, numbered from first.
func streamMessages(first, n int) []broker.Message {
	ms := make([]broker.Message, n)
	for i := range ms {
		ms[i] = broker.Message{ID: fmt.Sprintf("m%d", first+i), Body: fmt.Appendf(nil, "body %d", first+i)}
	}
	return ms
}

func idsOf(ds []broker.Delivery) []string {
	ids := make([]string, len(ds))
	for i := range ds {
		ids[i] = ds[i].ID
	}
	return ids
}

func ackAll(t testing.TB, r broker.Receiver, ds []broker.Delivery) {
	t.Helper()
	s := make([]broker.Settlement, len(ds))
	for i := range ds {
		s[i] = broker.Settlement{Delivery: &ds[i]}
	}
	if err := r.Settle(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	for i := range s {
		if s[i].Outcome.State != broker.Confirmed {
			t.Fatalf("ack %q: %s", ds[i].ID, s[i].Outcome.State)
		}
	}
}

// storedIDs reads all that a stream holds, under a name of its own.
func storedIDs(t testing.TB, c broker.Conn, e broker.Entity) []string {
	t.Helper()
	p := at.OpenPublisher(t, c, e.Topic)
	end := broker.Message{ID: fmt.Sprintf("end-%d", streamNames.Add(1))}
	at.Publish(t, p, end)
	r, err := c.OpenReceiver(t.Context(), fmt.Sprintf("%s/reader-%d", e.Topic, streamNames.Add(1)))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close(t.Context())
	var ids []string
	for {
		for _, d := range at.Receive(t, r, 1) {
			if d.ID == end.ID {
				return ids
			}
			ids = append(ids, d.ID)
		}
	}
}
