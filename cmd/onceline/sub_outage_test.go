package main

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/internal/testing/testnet"
	"github.com/onceline/onceline/localstack"
)

// onWrite calls a function for what is written.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) { f(); return len(p), nil }

// silent is a connection whose broker doesn't answer.
type silent struct{ broker.Conn }

func (silent) OpenPublisher(ctx context.Context, _ string, _ ...broker.PublisherOption) (broker.Publisher, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestSubDistinguishesADeadBrokerFromAnEmptyQueue(t *testing.T) {
	t.Parallel()
	inMemory(t, func(s shell) {
		s.run(0, "", "sub --url URL --topic orders --group billing --ensure")
		c := memory.Named(s.Name()).Conn()
		r, err := c.OpenReceiver(s.Context(), "orders/billing")
		if err != nil {
			s.Fatal(err)
		}
		f := subFlags{batch: 1, wait: time.Second}
		if _, err := f.receive(s.Context(), silent{c}, r, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "doesn't answer") {
			s.Errorf("dead broker: %v", err)
		}
	})
}

func TestFollowReportsAnOutageAndKeepsWaiting(t *testing.T) {
	t.Parallel()
	for _, name := range []string{localstack.PubSubName, localstack.ServiceBusName} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stack, err := localstack.Start(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			stop := sync.OnceFunc(func() { _ = stack.Close(context.Background()) })
			defer stop()
			url := testnet.WithKey(stack.Emulators()[0].URL())
			sub := []string{"sub", "--url", url, "--topic", "orders", "--subscription", "orders", "--ensure", "--settle", "none"}
			for _, args := range [][]string{append(sub, "--wait", "1ms"), {"pub", "--url", url, "--topic", "orders", "one"}} {
				if _, stderr, code := onceline(t.Context(), args...); code != 0 {
					t.Fatalf("%v: exit %d: %s", args, code, stderr)
				}
			}
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			stderr, ended := newWatched(), make(chan int, 1)
			go func() { ended <- run(ctx, append(sub, "--follow"), onWrite(stop), stderr) }()
			stderr.waitFor(t, "onceline: warning: ")
			interrupt()
			if code := <-ended; code != 0 {
				t.Errorf("exit %d: %s", code, stderr)
			}
		})
	}
}

func TestSpilledPasswordsAreNotShown(t *testing.T) {
	t.Parallel()
	// A parser may take any part of these URLs for the host, so each part is a loopback address.
	const secret = "127.0.0.77"
	onLoopback := strings.NewReplacer("SECRET", secret, "u:", "localhost:", "@h", "@localhost", "h;", "localhost;")
	for _, scheme := range []string{"kafka", "nats", "pubsub", "rabbitmq", "servicebus", "sqs"} {
		for _, rest := range []string{"u:12?SECRET@h", "u:12?SECRET=x@h", "u:p@SECRET?a=b@h", "SECRET/x@h", "u:12/SECRET@h", "SECRET#x@h", "h;password=SECRET", "u:SECRET:1"} {
			rest = onLoopback.Replace(rest)
			stdout, stderr, code := onceline(t.Context(), "verify", "--target", scheme+"://"+rest)
			if code != report.ExitUsage || strings.Contains(stdout+stderr, secret) || !strings.Contains(stderr, "percent-encode") {
				t.Errorf("%s://%s: exit %d: %s", scheme, rest, code, stderr)
			}
		}
	}
}
