package orm

import (
	"context"
	"database/sql"
	"fmt"

	"gorm.io/gorm"

	"github.com/onceline/onceline"
	_ "github.com/onceline/onceline/dedup/postgres" // registers the store for GORM's pool
)

// Order is a row of orders.
type Order struct{ ID string }

// Invoice is a row of invoices.
type Invoice struct{ OrderID string }

// OpenWithGORM opens a service on GORM's connection pool.
func OpenWithGORM(ctx context.Context, db *gorm.DB, brokerURL string) (*onceline.Service, error) {
	pool, err := db.DB()
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(20)
	pool.SetMaxIdleConns(20)
	return onceline.Open(ctx, onceline.Config{DB: pool, Broker: brokerURL})
}

// withTx returns a GORM session whose statements run in tx.
func withTx(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	session := db.WithContext(ctx) // a copy, so db itself is unchanged
	session.Statement.ConnPool = tx
	return session
}

// BillWithGORM adds a handler that writes one invoice for each order.
func BillWithGORM(db *gorm.DB, orders *onceline.Topic[Order]) {
	orders.Handle("billing", func(ctx context.Context, tx *sql.Tx, e onceline.Event[Order]) error {
		return withTx(ctx, db, tx).Create(&Invoice{OrderID: e.Value.ID}).Error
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

// PlaceWithGORM commits an order and its event in a transaction that GORM begins.
func PlaceWithGORM(ctx context.Context, db *gorm.DB, orders *onceline.Topic[Order], id string) error {
	return db.WithContext(ctx).Transaction(func(db *gorm.DB) error {
		tx, err := sqlTx(db)
		if err != nil {
			return err
		}
		if err := db.Create(&Order{ID: id}).Error; err != nil {
			return err
		}
		return orders.Publish(ctx, tx, onceline.Event[Order]{ID: "placed:" + id, Value: Order{ID: id}})
	})
}
