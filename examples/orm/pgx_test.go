package orm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/examples/orm/pgxdb"
	"github.com/onceline/onceline/oncelinepgx"
)

// TestPgxRecipe runs sqlc's output for pgx/v5 in a service with a pool of four connections.
func TestPgxRecipe(t *testing.T) {
	const placed = 5
	ctx := t.Context()
	pool, err := pgxpool.New(ctx, startPostgres(t).URL()+"&pool_max_conns=4")
	must(t, err)
	defer pool.Close()
	schema, err := os.ReadFile("schema.sql")
	must(t, err)
	_, err = pool.Exec(ctx, string(schema)+"INSERT INTO stock VALUES ('pen', 100), ('mug', 100), ('cap', 0)")
	must(t, err)

	s, err := OpenWithPgx(ctx, pool, "mem://pgx")
	must(t, err)
	defer s.Close()
	queries := pgxdb.New(pool)
	orders := onceline.NewTopic[Order](s, "orders")
	BillWithPgx(queries, orders)
	oncelinepgx.Handle(orders, "shipping", func(ctx context.Context, tx pgx.Tx, e onceline.Event[Order]) error {
		if err := PackSamples(ctx, queries.WithTx(tx), e.Value.ID); err != nil {
			return err
		}
		if n, err := queries.WithTx(tx).CountParcels(ctx, e.Value.ID); err != nil || n != 2 {
			t.Errorf("the handler sees %d parcels, want 2: %v", n, err)
		}
		if e.Attempt == 1 {
			return errors.New("the first attempt fails after its writes")
		}
		return nil
	}, onceline.Backoff(broker.FixedBackoff(time.Millisecond)))
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()

	for i := range placed {
		must(t, PlaceWithPgx(ctx, pool, queries, orders, fmt.Sprint("order-", i)))
	}
	var invoices, parcels, units int
	count := func() {
		must(t, pool.QueryRow(ctx, "SELECT (SELECT count(*) FROM invoices), (SELECT count(*) FROM parcels), sum(units) FROM stock").Scan(&invoices, &parcels, &units))
	}
	for deadline := time.Now().Add(time.Minute); (invoices < placed || parcels < 2*placed) && time.Now().Before(deadline); count() {
		time.Sleep(20 * time.Millisecond)
	}
	must(t, s.Close())
	must(t, <-ended)

	count() // the pool is still open
	if invoices != placed || parcels != 2*placed || units != 200-2*placed {
		t.Errorf("%d orders left %d invoices, %d parcels and %d units in stock", placed, invoices, parcels, units)
	}
}
