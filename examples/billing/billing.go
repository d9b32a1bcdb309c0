// Package billing has two handlers that charge a customer for each order. Its test uses
// package brokertest to show that one of them can charge twice.
package billing

import (
	"context"
	"database/sql"
	"errors"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// Schema creates the table of charges.
const Schema = `CREATE TABLE charges (order_id TEXT NOT NULL, cents INTEGER NOT NULL)`

func charge(ctx context.Context, tx *sql.Tx, d *broker.Delivery) error {
	_, err := tx.ExecContext(ctx, `INSERT INTO charges VALUES ($1, $2)`, d.ID, string(d.Body))
	return err
}

// Naive charges once for each delivery.
func Naive(db *dedup.DB) broker.Handler {
	return func(ctx context.Context, d *broker.Delivery) error {
		tx, err := db.SQL.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if err := charge(ctx, tx, d); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
}

// WithInbox charges once for each message.
func WithInbox(db *dedup.DB) broker.Handler {
	return dedup.Handler(dedup.New(db, "orders/billing", dedup.Options{}), charge)
}
