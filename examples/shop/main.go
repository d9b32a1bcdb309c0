// Shop is the service of docs/guides/exactly-once-effects.md. It has three topics, five handlers,
// health checks, Prometheus metrics and a graceful shutdown.
//
//	go run .
//	curl -d '{"id": "order-17", "customer": "c4", "cents": 4200}' localhost:8080/orders
//	curl -d '{"order": "order-17", "cents": 4200}' localhost:8080/payments
//	curl localhost:9464/metrics
package main

import (
	"context"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"golang.org/x/sync/errgroup"

	"github.com/onceline/onceline"
	_ "github.com/onceline/onceline/adapters/memory" // mem://shop
	_ "github.com/onceline/onceline/adapters/nats"   // nats://host:4222
	_ "github.com/onceline/onceline/dedup/postgres"  // postgres://user@host/shop
	_ "github.com/onceline/onceline/dedup/sqlite"    // sqlite://shop.db
)

func main() {
	databaseURL := flag.String("database", "sqlite://shop.db", "PostgreSQL or SQLite `URL`")
	brokerURL := flag.String("broker", "mem://shop", "NATS `URL`; the default broker loses its messages at exit")
	apiAddress := flag.String("listen", "127.0.0.1:8080", "`address` of the API")
	adminAddress := flag.String("admin", "127.0.0.1:9464", "`address` of the health checks and metrics")
	flag.Parse()
	if err := run(*databaseURL, *brokerURL, *apiAddress, *adminAddress); err != nil {
		log.Fatal(err)
	}
}

func run(databaseURL, brokerURL, apiAddress, adminAddress string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	exporter, err := prometheus.New()
	if err != nil {
		return err
	}
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(exporter)))

	s, err := onceline.Open(ctx, onceline.Config{Database: databaseURL, Broker: brokerURL})
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := s.DB().ExecContext(ctx, schema); err != nil { // your own tables
		return err
	}
	shop := newShop(s, logMail)

	admin := http.NewServeMux()
	admin.Handle("/", s.Admin())
	admin.Handle("/metrics", promhttp.Handler())
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return s.Run(ctx) })
	parts.Go(func() error { return serve(ctx, apiAddress, shop.routes()) })
	parts.Go(func() error { return serve(ctx, adminAddress, admin) })
	return parts.Wait()
}

// serve handles requests until ctx ends, and then waits for those in progress.
func serve(ctx context.Context, address string, h http.Handler) error {
	server := &http.Server{Addr: address, Handler: h, ReadTimeout: 10 * time.Second}
	stopped := make(chan error, 1)
	context.AfterFunc(ctx, func() { stopped <- server.Shutdown(context.Background()) })
	if err := server.ListenAndServe(); err != http.ErrServerClosed {
		return err
	}
	return <-stopped
}

// logMail stands in for the client of a mail provider.
func logMail(_ context.Context, idempotencyKey, customer string) error {
	log.Printf("mail an invoice to %q with Idempotency-Key %s", customer, idempotencyKey)
	return nil
}
