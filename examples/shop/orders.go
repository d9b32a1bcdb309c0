package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
)

const ordersSchema = `
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS invoices (order_id TEXT NOT NULL, cents BIGINT NOT NULL)`

// Orders is the service that has the HTTP API. An order's ID is unique across the tenants.
type Orders struct {
	topics
	service *onceline.Service
}

func newOrders(s *onceline.Service) *Orders {
	o := &Orders{topics: newTopics(s), service: s}
	o.invoices.Handle("orders", o.recordInvoice)
	return o
}

var errNoOrder = fmt.Errorf("%w: the request names no order", broker.ErrInvalid)

func (o *Orders) place(ctx context.Context, order Order) error {
	if order.ID == "" {
		return errNoOrder
	}
	return o.service.InTx(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING", order.ID); err != nil {
			return err
		}
		return o.placed.Publish(ctx, tx, onceline.Event[Order]{ID: order.ID + ":placed", Key: order.Customer, Value: order, Headers: tenantHeaders(ctx)})
	})
}

func (o *Orders) ship(ctx context.Context, s Shipment) error {
	if s.Order == "" {
		return errNoOrder
	}
	return o.service.InTx(ctx, func(tx *sql.Tx) error {
		return o.shipped.Publish(ctx, tx, onceline.Event[Shipment]{ID: s.Order + ":shipped", Key: s.Customer, Value: s, Headers: tenantHeaders(ctx)})
	})
}

func (o *Orders) cancel(ctx context.Context, c Cancellation) error {
	if c.Order == "" {
		return errNoOrder
	}
	return o.service.InTx(ctx, func(tx *sql.Tx) error {
		return o.cancelled.Publish(ctx, tx, onceline.Event[Cancellation]{ID: c.Order + ":cancelled", Key: c.Customer, Value: c, Headers: tenantHeaders(ctx)})
	})
}

// pay publishes an order's one payment in cash. The payment provider sends its own CloudEvents to
// the same topic.
func (o *Orders) pay(ctx context.Context, p Payment) error {
	return o.service.InTx(ctx, func(tx *sql.Tx) error {
		return o.payments.Publish(ctx, tx, onceline.Event[Payment]{ID: p.Order, Value: p, Headers: tenantHeaders(ctx)})
	})
}

func (o *Orders) recordInvoice(ctx context.Context, tx *sql.Tx, e onceline.Event[Order]) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ($1, $2)", e.Value.ID, e.Value.Cents)
	return err
}

func (o *Orders) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /orders", acceptJSON(o.place))
	mux.Handle("POST /shipments", acceptJSON(o.ship))
	mux.Handle("POST /cancellations", acceptJSON(o.cancel))
	mux.Handle("POST /payments", acceptJSON(o.pay))
	return mux
}

// acceptJSON returns a handler that passes the request's body to store. It trusts the header Tenant,
// which a real service would replace by the result of its authentication.
func acceptJSON[T any](store func(context.Context, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx := withTenant(r.Context(), r.Header.Get("Tenant"))
		var value T
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1024)).Decode(&value); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err := store(ctx, value); errors.Is(err, broker.ErrInvalid) {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err != nil {
			log.Print(err)
			http.Error(w, "try again", http.StatusServiceUnavailable)
		}
	}
}
