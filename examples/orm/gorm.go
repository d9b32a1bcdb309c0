package orm

import (
	"context"
	"database/sql"
	"fmt"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// Order is a row of orders.
type Order struct{ ID string }

// Invoice is a row of invoices.
type Invoice struct{ OrderID string }

// OpenGORM makes GORM share the store's connection pool.
func OpenGORM(store *dedup.DB, config *gorm.Config) (*gorm.DB, error) {
	return gorm.Open(postgres.New(postgres.Config{Conn: store.SQL}), config)
}

// withTx returns a GORM session whose statements run in tx.
func withTx(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	session := db.WithContext(ctx) // a copy, so db itself is unchanged
	session.Statement.ConnPool = tx
	return session
}

// BillWithGORM returns a handler that writes one invoice for each order.
func BillWithGORM(db *gorm.DB, inbox *dedup.Inbox[*sql.Tx]) broker.Handler {
	return dedup.Handler(inbox, func(ctx context.Context, tx *sql.Tx, d *broker.Delivery) error {
		return withTx(ctx, db, tx).Create(&Invoice{OrderID: string(d.Body)}).Error
	})
}

// sqlTx returns the *sql.Tx that a GORM transaction wraps. It works with or without GORM's
// PrepareStmt option.
func sqlTx(db *gorm.DB) (*sql.Tx, error) {
	pool := db.Statement.ConnPool
	if prepared, ok := pool.(*gorm.PreparedStmtTX); ok {
		pool = prepared.Tx
	}
	tx, ok := pool.(*sql.Tx)
	if !ok {
		return nil, fmt.Errorf("not in a transaction: the connection is a %T", pool)
	}
	return tx, nil
}

// PlaceWithGORM commits an order and its message in a transaction that GORM begins.
func PlaceWithGORM(ctx context.Context, db *gorm.DB, outbox *dedup.Outbox[*sql.Tx], id string) error {
	defer outbox.Notify() // after the commit
	return db.WithContext(ctx).Transaction(func(db *gorm.DB) error {
		tx, err := sqlTx(db)
		if err != nil {
			return err
		}
		if err := db.Create(&Order{ID: id}).Error; err != nil {
			return err
		}
		return outbox.AddTx(ctx, tx, broker.Message{ID: "placed:" + id, Body: []byte(id)})
	})
}
