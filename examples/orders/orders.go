package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
)

// The statements work on both SQLite and PostgreSQL.
const schema = `
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, customer TEXT NOT NULL, cents BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS accounts (customer TEXT PRIMARY KEY, billed BIGINT NOT NULL)`

type order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

var errOtherOrder = errors.New("a different order has this id")

// place commits an order together with its event. Placing it again changes nothing.
func place(ctx context.Context, s *onceline.Service, orders *onceline.Topic[order], o order) error {
	return s.InTx(ctx, func(tx *sql.Tx) error {
		result, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`, o.ID, o.Customer, o.Cents)
		if err != nil {
			return err
		}
		if inserted, err := result.RowsAffected(); err != nil || inserted == 0 {
			return errors.Join(err, sameAsStored(ctx, tx, o))
		}
		return orders.Publish(ctx, tx, onceline.Event[order]{ID: "placed:" + o.ID, Key: o.Customer, Value: o})
	})
}

func sameAsStored(ctx context.Context, tx *sql.Tx, o order) error {
	stored := order{ID: o.ID}
	err := tx.QueryRowContext(ctx, `SELECT customer, cents FROM orders WHERE id = $1`, o.ID).Scan(&stored.Customer, &stored.Cents)
	if err == nil && stored != o {
		return errOtherOrder
	}
	return err
}

// bill charges the customer for the delivered order. It need not be idempotent, because the
// inbox commits tx only once per event.
func (c config) bill(ctx context.Context, tx *sql.Tx, e onceline.Event[order]) error {
	o := e.Value
	if c.limit > 0 && o.Cents > c.limit {
		return broker.Poison(fmt.Errorf("%d cents is above the limit of %d", o.Cents, c.limit))
	}
	_, err := tx.ExecContext(ctx, `INSERT INTO accounts VALUES ($1, $2)
		ON CONFLICT (customer) DO UPDATE SET billed = accounts.billed + excluded.billed`, o.Customer, o.Cents)
	return err
}

func routes(s *onceline.Service, orders *onceline.Topic[order], metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders", func(w http.ResponseWriter, r *http.Request) {
		var o order
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1024)).Decode(&o)
		if err != nil || o.ID == "" || o.Customer == "" || o.Cents <= 0 {
			http.Error(w, `want {"id": "...", "customer": "...", "cents": 1 or more}`, http.StatusBadRequest)
			return
		}
		respond(w, o, place(r.Context(), s, orders, o))
	})
	mux.HandleFunc("GET /customers/{name}", func(w http.ResponseWriter, r *http.Request) {
		var billed int64
		err := s.DB().QueryRowContext(r.Context(), `SELECT coalesce(max(billed), 0) FROM accounts WHERE customer = $1`, r.PathValue("name")).Scan(&billed)
		respond(w, map[string]int64{"billed": billed}, err)
	})
	// In production, serve these three on an internal port.
	mux.Handle("/admin/", s.Admin())
	mux.Handle("GET /readyz", s.Admin())
	mux.Handle("GET /metrics", metrics)
	return mux
}

func respond(w http.ResponseWriter, value any, err error) {
	switch {
	case errors.Is(err, errOtherOrder):
		http.Error(w, err.Error(), http.StatusConflict)
	case errors.Is(err, broker.ErrInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		slog.Error("request failed", "error", err)
		http.Error(w, "try again", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(value) // fails only if the client has gone
	}
}
