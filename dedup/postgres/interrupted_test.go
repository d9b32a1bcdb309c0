package postgres_test

import (
	"context"
	"database/sql"
	"fmt"
	"runtime"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/storetest"
	"github.com/onceline/onceline/dedup/postgres"
	"github.com/onceline/onceline/internal/testing/servertest"
)

// The driver closes the connection to interrupt a statement.
func TestInterruptedStatementFailsItsMessage(t *testing.T) {
	t.Parallel()
	p := connect(t, start(t), 4)
	t.Run("pgx", func(t *testing.T) {
		interrupt(t, p, func(o postgres.Options) (dedup.PositionDriver[pgx.Tx], error) { return postgres.New(p, o) },
			func(ctx context.Context, tx pgx.Tx, query string, args ...any) error {
				_, err := tx.Exec(ctx, query, args...)
				return err
			})
	})
	t.Run("database/sql", func(t *testing.T) {
		db := stdlib.OpenDB(*p.config)
		defer db.Close()
		interrupt(t, p, func(o postgres.Options) (dedup.PositionDriver[*sql.Tx], error) { return postgres.NewSQL(db, o) },
			func(ctx context.Context, tx *sql.Tx, query string, args ...any) error {
				_, err := tx.ExecContext(ctx, query, args...)
				return err
			})
	})
}

func interrupt[T any](t *testing.T, p *pool, newStore func(postgres.Options) (dedup.PositionDriver[T], error), exec func(context.Context, T, string, ...any) error) {
	for _, test := range []func(*testing.T, storetest.Setup[T], func(context.Context, T) error){storetest.StatementDeadline[T], storetest.IgnoredDeadline[T]} {
		_, schema := open(t, p, postgres.Options{})
		store, err := newStore(postgres.Options{Schema: schema})
		if err != nil {
			t.Fatal(err)
		}
		test(t, storetest.Setup[T]{
			Driver: store,
			Effect: func(ctx context.Context, tx T, id string) error { return exec(ctx, tx, insert(schema), id) },
			Ledger: func(ctx context.Context) (map[string]int, error) {
				return p.ledger(ctx, fmt.Sprintf("%q.ledger", schema))
			},
		}, func(ctx context.Context, tx T) error { return exec(ctx, tx, "SELECT pg_sleep(3)") })
	}
}

func TestFrozenReaderLosesItsMarkers(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("PostgreSQL supports tcp_user_timeout only on Linux")
	}
	const large = "SELECT repeat('x', 100000) FROM generate_series(1, 2000)"
	t.Run("direct", func(t *testing.T) { storetest.FrozenReader(t, start(t).URL(), dedup.OpenOptions{}, large) })
	t.Run("PgBouncer", func(t *testing.T) {
		pooler, _ := servertest.PgBouncer(t)
		storetest.FrozenReader(t, pooler.URL()+"&default_query_exec_mode=exec", dedup.OpenOptions{}, large)
	})
}
