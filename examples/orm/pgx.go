package orm

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/examples/orm/pgxdb"
	"github.com/onceline/onceline/oncelinepgx"
)

// OpenWithPgx opens a service in the application's pool.
func OpenWithPgx(ctx context.Context, pool *pgxpool.Pool, brokerURL string) (*onceline.Service, error) {
	return oncelinepgx.Open(ctx, pool, onceline.Config{Broker: brokerURL})
}

// BillWithPgx adds a handler that writes one invoice for each order.
func BillWithPgx(queries *pgxdb.Queries, orders *onceline.Topic[Order]) {
	oncelinepgx.Handle(orders, "billing", func(ctx context.Context, tx pgx.Tx, e onceline.Event[Order]) error {
		return queries.WithTx(tx).CreateInvoice(ctx, e.Value.ID)
	})
}

// PlaceWithPgx commits an order and its event together.
func PlaceWithPgx(ctx context.Context, pool *pgxpool.Pool, queries *pgxdb.Queries, orders *onceline.Topic[Order], id string) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if err := queries.WithTx(tx).CreateOrder(ctx, id); err != nil {
			return err
		}
		return oncelinepgx.Publish(ctx, tx, orders, onceline.Event[Order]{ID: "placed:" + id, Value: Order{ID: id}})
	})
}

// PackSamples takes one of each item that is in stock, and packs them for an order. It uses sqlc's
// :many, :batchexec and :copyfrom, which all work in a handler's transaction.
func PackSamples(ctx context.Context, queries *pgxdb.Queries, orderID string) error {
	items, err := queries.ItemsInStock(ctx)
	if err != nil {
		return err
	}
	queries.TakeFromStock(ctx, items).Exec(func(_ int, itemErr error) { err = errors.Join(err, itemErr) })
	if err != nil {
		return err
	}

	var parcels []pgxdb.CreateParcelsParams
	for _, item := range items {
		parcels = append(parcels, pgxdb.CreateParcelsParams{OrderID: orderID, Item: item})
	}
	_, err = queries.CreateParcels(ctx, parcels)
	return err
}
