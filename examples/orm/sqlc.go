package orm

import (
	"context"
	"database/sql"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/examples/orm/sqlcdb"
)

// BillWithSQLC adds a handler that writes one invoice for each order.
func BillWithSQLC(queries *sqlcdb.Queries, orders *onceline.Topic[Order]) {
	orders.Handle("billing", func(ctx context.Context, tx *sql.Tx, e onceline.Event[Order]) error {
		return queries.WithTx(tx).CreateInvoice(ctx, e.Value.ID)
	})
}

// PlaceWithSQLC commits an order and its event together.
func PlaceWithSQLC(ctx context.Context, s *onceline.Service, queries *sqlcdb.Queries, orders *onceline.Topic[Order], id string) error {
	return s.InTx(ctx, func(tx *sql.Tx) error {
		if err := queries.WithTx(tx).CreateOrder(ctx, id); err != nil {
			return err
		}
		return orders.Publish(ctx, tx, onceline.Event[Order]{ID: "placed:" + id, Value: Order{ID: id}})
	})
}
