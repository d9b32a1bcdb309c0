package nats

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/sleep"
	"github.com/onceline/onceline/internal/testing/testnet"
)

// cluster starts three servers, and returns when they have a leader.
func cluster(t *testing.T, change ...func(*server.Options)) []*server.Server {
	t.Helper()
	ports := []int{testnet.Port(t), testnet.Port(t), testnet.Port(t)}
	var routes []*url.URL
	for _, port := range ports {
		routes = append(routes, &url.URL{Scheme: "nats", Host: fmt.Sprint("127.0.0.1:", port)})
	}
	var servers []*server.Server
	for i, port := range ports {
		o := &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
			ServerName: fmt.Sprintf("node%d", i), Routes: routes}
		o.Cluster.Name, o.Cluster.Host, o.Cluster.Port = "cluster", "127.0.0.1", port
		// With a pool of routes, the API's response can overtake a new stream's subscription to its subjects.
		o.Cluster.PoolSize = -1
		for _, c := range change {
			c(o)
		}
		s, err := server.NewServer(o)
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
		servers = append(servers, s)
	}
	at.Eventually(t, "a leader", func() bool { return slices.ContainsFunc(servers, (*server.Server).JetStreamIsLeader) })
	return servers
}

// untilAvailable repeats a call while it fails as it may during an election, and fails the test
// on any other error.
func untilAvailable(t *testing.T, call func(context.Context) error) {
	t.Helper()
	ctx := at.Context(t, 4*at.Timeout)
	for err := call(ctx); err != nil; err = call(ctx) {
		_, fromServer := errors.AsType[*jetstream.APIError](err)
		transient := errors.Is(err, broker.ErrUnavailable) || errors.Is(err, natsgo.ErrNoResponders) || fromServer && kindOf(err) == broker.ErrUnavailable
		if !transient || !sleep.For(ctx, 50*time.Millisecond) {
			t.Fatal(err)
		}
	}
}
