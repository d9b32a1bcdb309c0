package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/onceline/onceline/broker"
	brokerotel "github.com/onceline/onceline/broker/otel"
	"github.com/onceline/onceline/dedup"
)

// billing names the topic, its consumer group and the dead-letter topic on every broker.
var billing = broker.Entity{Topic: "shop.orders", Group: "billing", DeadLetter: "shop.orders.dead"}

// consumeOptions retry a message for 13.5 minutes before it is dead-lettered.
var consumeOptions = broker.ConsumeOptions{
	HandlerTimeout: 30 * time.Second,
	MaxAttempts:    10,
	Backoff:        broker.Backoff{Min: 2 * time.Second, Max: 5 * time.Minute, NoJitter: true},
}

// run runs the HTTP server, the relay, the consumer and the backlog watcher, until ctx ends or
// one of them fails. It then lets running requests, handlers and publishes finish. Unsent
// messages stay in the outbox for the next start.
func run(ctx context.Context, c config, listener net.Listener) error {
	db, err := dedup.Open(ctx, c.database, dedup.OpenOptions{}) // migrates, and expires old markers
	if err != nil {
		return err
	}
	defer db.Close()
	conn, err := broker.Open(ctx, c.broker)
	if err != nil {
		return err
	}
	defer closeSoon(conn)
	meters, metricsHandler := newMetrics()
	scheme, _, _ := strings.Cut(c.broker, ":")
	telemetry, err := brokerotel.New(scheme, brokerotel.WithMeterProvider(meters))
	if err != nil {
		return err
	}
	conn = telemetry.Conn(conn)

	_, err = db.SQL.ExecContext(ctx, schema)
	if err := errors.Join(err, conn.Ensure(ctx, billing), broker.Require(ctx, conn, billing, broker.Durability, broker.DeadLettering)); err != nil {
		return err
	}
	publisher, publisherErr := conn.OpenPublisher(ctx, billing.Topic)
	receiver, receiverErr := broker.Subscribe(ctx, conn, billing)
	if err := errors.Join(publisherErr, receiverErr); err != nil {
		return err
	}

	relay := dedup.NewRelay(db, billing.Topic, publisher, dedup.RelayOptions{})
	outbox := dedup.NewOutbox(db, billing.Topic, dedup.OutboxOptions{Wake: relay.Wake})
	defer closeSoon(outbox)
	// An inbox compares IDs across all its messages, so each topic and group gets its own.
	inbox := dedup.New(db, billing.Topic+"/"+billing.Group, dedup.Options{})
	handler := dedup.Handler(inbox, c.bill)
	handler = telemetry.GroupHandler(billing, handler)

	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return relay.Run(ctx) })
	parts.Go(func() error { return broker.Consume(ctx, receiver, handler, consumeOptions) })
	parts.Go(func() error {
		return telemetry.WatchBacklog(ctx, conn, billing, brokerotel.BacklogOptions{Interval: c.backlogInterval})
	})
	parts.Go(func() error { return serve(ctx, listener, routes(db.SQL, outbox, receiver, metricsHandler)) })
	return parts.Wait()
}

const shutdownTimeout = 30 * time.Second

// serve handles HTTP requests until ctx ends, and then waits for the requests in progress.
func serve(ctx context.Context, listener net.Listener, h http.Handler) error {
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	slog.Info("listening", "address", listener.Addr())
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	return server.Shutdown(ctx)
}

func closeSoon(c interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if err := c.Close(ctx); err != nil {
		slog.Warn("could not close", "error", err)
	}
}
