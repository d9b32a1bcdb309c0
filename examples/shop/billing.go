package main

import (
	"context"
	"database/sql"
	"errors"

	"golang.org/x/time/rate"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
)

const billingSchema = `CREATE TABLE IF NOT EXISTS charges (tenant TEXT NOT NULL, order_id TEXT NOT NULL, cents BIGINT NOT NULL)`

// Billing is the service that charges orders, mails their invoices and credits payments.
type Billing struct {
	topics
	sendMail mailer
}

type mailer func(ctx context.Context, idempotencyKey, customer string) error

func newBilling(s *onceline.Service, sendMail mailer) *Billing {
	b := &Billing{topics: newTopics(s), sendMail: sendMail}
	b.placed.Handle("billing", b.bill, onceline.IgnoreOtherTypes())
	b.cancelled.Handle("billing", b.void)
	b.payments.Handle("billing", b.credit)
	b.invoices.HandleExternal("mail", b.mail, onceline.RateLimit(rate.NewLimiter(10, 1).Wait))
	return b
}

func (b *Billing) bill(ctx context.Context, tx *sql.Tx, e onceline.Event[Order]) error {
	if e.Value.Cents <= 0 {
		return broker.Poison(errors.New("the order has no amount"))
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO charges VALUES ($1, $2, $3)", tenantOf(ctx), e.Value.ID, e.Value.Cents); err != nil {
		return err
	}
	return b.invoices.Publish(ctx, tx, e)
}

func (b *Billing) void(ctx context.Context, tx *sql.Tx, e onceline.Event[Cancellation]) error {
	_, err := tx.ExecContext(ctx, "DELETE FROM charges WHERE tenant = $1 AND order_id = $2 AND cents > 0", tenantOf(ctx), e.Value.Order)
	return err
}

func (b *Billing) credit(ctx context.Context, tx *sql.Tx, e onceline.Event[Payment]) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO charges VALUES ($1, $2, $3)", tenantOf(ctx), e.Value.Order, -e.Value.Cents)
	return err
}

func (b *Billing) mail(ctx context.Context, idempotencyKey string, e onceline.Event[Order]) error {
	return b.sendMail(ctx, idempotencyKey, e.Value.Customer)
}
