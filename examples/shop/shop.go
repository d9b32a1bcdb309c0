package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
)

const schema = `
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS ledger (order_id TEXT NOT NULL, cents BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS shipments (order_id TEXT NOT NULL)`

// Order is the value of the topic shop.invoices, and of the type "placed" on shop.orders.
type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

// Cancellation is the value of the type "cancelled" on shop.orders.
type Cancellation struct {
	Order    string `json:"order"`
	Customer string `json:"customer"`
}

// Payment is the value of the topic shop.payments. An order has one payment.
type Payment struct {
	Order string `json:"order"`
	Cents int64  `json:"cents"`
}

// Shop has the topics that requests and handlers publish to.
type Shop struct {
	service          *onceline.Service
	placed, invoices *onceline.Topic[Order]
	cancelled        *onceline.Topic[Cancellation]
	payments         *onceline.Topic[Payment]
	sendMail         mailer
}

type mailer func(ctx context.Context, idempotencyKey, customer string) error

func newShop(s *onceline.Service, sendMail mailer) *Shop {
	shop := &Shop{service: s, sendMail: sendMail}
	keep := onceline.Keep(7 * 24 * time.Hour)
	shop.placed = onceline.NewTopic[Order](s, "shop.orders", onceline.Ordered(), onceline.Type("placed"), keep)
	shop.cancelled = onceline.NewTopic[Cancellation](s, "shop.orders", onceline.Ordered(), onceline.Type("cancelled"), keep)
	shop.invoices = onceline.NewTopic[Order](s, "shop.invoices", keep)
	shop.payments = onceline.NewTopic[Payment](s, "shop.payments", keep)

	shop.placed.Handle("billing", shop.bill)
	shop.cancelled.Handle("billing", shop.void)
	shop.placed.Handle("shipping", shop.ship, onceline.IgnoreOtherTypes())
	shop.payments.Handle("billing", shop.credit)
	shop.invoices.HandleExternal("mail", shop.mail, onceline.Timeout(10*time.Second))
	return shop
}

var errNoOrder = fmt.Errorf("%w: the request names no order", broker.ErrInvalid)

func (shop *Shop) place(ctx context.Context, o Order) error {
	if o.ID == "" {
		return errNoOrder
	}
	return shop.service.InTx(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING", o.ID); err != nil {
			return err
		}
		return shop.placed.Publish(ctx, tx, onceline.Event[Order]{ID: o.ID + ":placed", Key: o.Customer, Value: o})
	})
}

func (shop *Shop) cancel(ctx context.Context, c Cancellation) error {
	if c.Order == "" {
		return errNoOrder
	}
	return shop.service.InTx(ctx, func(tx *sql.Tx) error {
		return shop.cancelled.Publish(ctx, tx, onceline.Event[Cancellation]{ID: c.Order + ":cancelled", Key: c.Customer, Value: c})
	})
}

func (shop *Shop) pay(ctx context.Context, p Payment) error {
	return shop.service.InTx(ctx, func(tx *sql.Tx) error {
		return shop.payments.Publish(ctx, tx, onceline.Event[Payment]{ID: p.Order, Value: p})
	})
}

func (shop *Shop) bill(ctx context.Context, tx *sql.Tx, e onceline.Event[Order]) error {
	if e.Value.Cents <= 0 {
		return broker.Poison(errors.New("the order has no amount"))
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO ledger VALUES ($1, $2)", e.Value.ID, e.Value.Cents); err != nil {
		return err
	}
	return shop.invoices.Publish(ctx, tx, e)
}

func (shop *Shop) void(ctx context.Context, tx *sql.Tx, e onceline.Event[Cancellation]) error {
	_, err := tx.ExecContext(ctx, "DELETE FROM ledger WHERE order_id = $1 AND cents > 0", e.Value.Order)
	return err
}

func (shop *Shop) ship(ctx context.Context, tx *sql.Tx, e onceline.Event[Order]) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO shipments VALUES ($1)", e.Value.ID)
	return err
}

func (shop *Shop) credit(ctx context.Context, tx *sql.Tx, e onceline.Event[Payment]) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO ledger VALUES ($1, $2)", e.Value.Order, -e.Value.Cents)
	return err
}

func (shop *Shop) mail(ctx context.Context, idempotencyKey string, e onceline.Event[Order]) error {
	return shop.sendMail(ctx, idempotencyKey, e.Value.Customer)
}

func (shop *Shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /orders", acceptJSON(shop.place))
	mux.Handle("POST /cancellations", acceptJSON(shop.cancel))
	mux.Handle("POST /payments", acceptJSON(shop.pay))
	return mux
}

// acceptJSON returns a handler that passes the request's body to store.
func acceptJSON[T any](store func(context.Context, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var value T
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1024)).Decode(&value); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err := store(r.Context(), value); errors.Is(err, broker.ErrInvalid) {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err != nil {
			log.Print(err)
			http.Error(w, "try again", http.StatusServiceUnavailable)
		}
	}
}
