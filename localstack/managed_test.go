package localstack_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/testing/testnet"
	"github.com/onceline/onceline/localstack"
)

// awaitDepths waits until the entities that hold messages read "kind messages/in-flight".
// NATS updates a consumer's counts after it has answered.
func awaitDepths(t *testing.T, e localstack.Managed, want string) {
	t.Helper()
	got := eventually(t, func() (string, bool) {
		list, err := e.Entities(t.Context())
		noError(t, err)
		var got []string
		for _, e := range list {
			if e.Messages > 0 {
				got = append(got, fmt.Sprintf("%s %d/%d", e.Kind, e.Messages, e.InFlight))
			}
		}
		return fmt.Sprint(got), slices.Contains(got, want)
	})
	if !strings.Contains(got, want) {
		t.Fatalf("depths %s, want %s", got, want)
	}
}

func TestEntitiesAndReset(t *testing.T) {
	for name, want := range map[string][2]string{ // after a publish, and after a receive
		"sqs":        {"queue 1/0", "queue 1/1"},
		"pubsub":     {"subscription 1/0", "subscription 1/1"},
		"servicebus": {"subscription 1/0", "subscription 1/1"},
		"rabbitmq":   {"queue 1/0", "queue 1/1"},
		"streams":    {"stream 1/0", "stream 1/0"},
		"nats":       {"consumer 1/0", "consumer 1/1"},
		"kafka":      {"topic 1/0", "topic 1/0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := connect(t, name)
			e := c.Emulator.(localstack.Managed)
			_, err := c.publish(1)
			noError(t, err)
			awaitDepths(t, e, want[0])
			rcv, err := broker.Subscribe(c.ctx, c.conn, c.entity)
			noError(t, err)
			_, err = rcv.Receive(c.ctx, 1)
			noError(t, err)
			awaitDepths(t, e, want[1])
			noError(t, c.conn.Close(c.ctx))

			url, armed := e.URL(), inject(t, e, localstack.Fault{Kind: localstack.Cut})
			e.Freeze()
			noError(t, e.Reset(c.ctx))
			if list, err := e.Entities(c.ctx); len(list) != 0 || err != nil || armed.Active() || e.URL() != url {
				t.Errorf("after the reset: %v, %v; fault active: %v; URL %s", list, err, armed.Active(), e.URL())
			}
			conn, err := broker.Open(c.ctx, url)
			noError(t, err)
			defer conn.Close(c.ctx)
			noError(t, conn.Ensure(c.ctx, c.entity))
		})
	}
}

func TestResetKeepsAChosenDataDir(t *testing.T) {
	e := startNATS(t, localstack.NATSDataDir(t.TempDir()))
	if err := e.Reset(t.Context()); err == nil || !strings.Contains(err.Error(), "would delete") {
		t.Errorf("got %v", err)
	}
}

// The advertised host appears in addresses and handshakes. Nobody connects to it.
func TestAdvertise(t *testing.T) {
	const host = "brokers.invalid"
	stack, err := localstack.StartWith(t.Context(), localstack.Options{Advertise: host})
	noError(t, err)
	defer stack.Close(context.Background())
	dial := func(name string) net.Conn {
		address := stack.Emulator(name).Address()
		port, ok := strings.CutPrefix(address, host+":")
		if !ok || !strings.Contains(stack.URL(name), address) {
			t.Fatalf("%s is at %s, with the URL %s", name, address, stack.URL(name))
		}
		c, err := net.Dial("tcp", "127.0.0.1:"+port)
		noError(t, err)
		t.Cleanup(func() { c.Close() })
		noError(t, c.SetDeadline(time.Now().Add(mustCome)))
		return c
	}
	for _, name := range localstack.Names() {
		dial(name)
	}
	for name, plaintext := range map[string]string{"sqs": "tls=false", "pubsub": "plaintext=true", "servicebus": "tls=false"} {
		url := stack.URL(name)
		if !strings.HasSuffix(url, plaintext) {
			t.Errorf("%s would be taken for the real service", url)
		}
		conn, err := broker.Open(t.Context(), testnet.WithKey(strings.Replace(url, host, "127.0.0.1", 1)))
		noError(t, err)
		noError(t, conn.Close(t.Context()))
	}
	if info, err := bufio.NewReader(dial("nats")).ReadString('\n'); !strings.Contains(info, host) {
		t.Errorf("NATS says %s, %v", info, err)
	}
	c := dial("kafka")
	_, err = c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 1))
	noError(t, err)
	var size uint32
	noError(t, binary.Read(c, binary.BigEndian, &size))
	if metadata, err := io.ReadAll(io.LimitReader(c, int64(size))); !bytes.Contains(metadata, []byte(host)) {
		t.Errorf("Kafka says %q, %v", metadata, err)
	}
}
