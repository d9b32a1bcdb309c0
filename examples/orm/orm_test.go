package orm

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/onceline/onceline"
	_ "github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/examples/orm/sqlcdb"
	"github.com/onceline/onceline/localstack/servers"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startPostgres(t *testing.T) *servers.Database {
	t.Helper()
	if !strings.Contains(os.Getenv("ONCELINE_REQUIRE"), "postgres") {
		t.Skip("needs a PostgreSQL server: set ONCELINE_REQUIRE=postgres")
	}
	server, err := servers.StartPostgres(t.Context())
	must(t, err)
	t.Cleanup(func() { server.Close(context.Background()) })
	return server
}

// TestRecipes: with each recipe, the application's rows commit or roll back with Onceline's.
func TestRecipes(t *testing.T) {
	ctx := t.Context()
	server := startPostgres(t)
	schema, err := os.ReadFile("schema.sql")
	must(t, err)

	for _, name := range []string{"GORM", "GORM PrepareStmt", "sqlc"} {
		t.Run(name, func(t *testing.T) {
			db, err := gorm.Open(postgres.Open(server.URL()), &gorm.Config{PrepareStmt: name == "GORM PrepareStmt", Logger: logger.Discard})
			must(t, err)
			if _, err := sqlTx(db); err == nil {
				t.Error("sqlTx found a transaction outside of one")
			}
			s, err := OpenWithGORM(ctx, db, "mem://orm")
			must(t, err)
			defer s.DB().Close()
			defer s.Close()
			_, err = s.DB().Exec("TRUNCATE onceline_outbox, onceline_marker; DROP TABLE IF EXISTS orders, invoices, parcels, stock; " + string(schema))
			must(t, err)
			orders := onceline.NewTopic[Order](s, "orders")
			place := func(id string) error { return PlaceWithGORM(ctx, db, orders, id) }
			if name == "sqlc" {
				queries := sqlcdb.New(s.DB())
				place = func(id string) error { return PlaceWithSQLC(ctx, s, queries, orders, id) }
				BillWithSQLC(queries, orders)
			} else {
				BillWithGORM(db, orders)
			}

			if err := place(strings.Repeat("x", broker.MaxID)); !errors.Is(err, broker.ErrInvalid) {
				t.Errorf("an order whose event the outbox refuses: %v", err)
			}
			must(t, place("order-1"))
			bill := orders.TestHandler("billing")
			d := &broker.Delivery{Message: broker.Message{ID: "placed:order-1", Body: []byte(`{"ID": "order-1"}`)}}
			must(t, errors.Join(bill(ctx, d), bill(ctx, d)))
			// A row's xmin is the transaction that has written it.
			for _, from := range []string{"orders", "invoices", "onceline_outbox",
				"orders a JOIN onceline_outbox b ON a.xmin = b.xmin", "invoices a JOIN onceline_marker b ON a.xmin = b.xmin"} {
				var rows int
				must(t, s.DB().QueryRow("SELECT count(*) FROM "+from).Scan(&rows))
				if rows != 1 {
					t.Errorf("%s has %d rows, want 1", from, rows)
				}
			}
		})
	}
}
