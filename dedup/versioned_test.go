package dedup_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

func TestVersionedTable(t *testing.T) {
	for _, bad := range []dedup.VersionedTable{{}, {Name: "t"}, {Name: "t", Key: []string{"a"}}, {Key: []string{"a"}, Version: "v"},
		{Name: "t", Key: []string{"a"}, Version: "v", Columns: []string{""}}, {Name: "t", Key: []string{"a"}, Version: "a"}} {
		if _, err := dedup.NewVersioned(dedup.SQLite, bad); !errors.Is(err, broker.ErrInvalid) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	good := dedup.VersionedTable{Name: "s.t", Key: []string{"a"}, Version: "v"}
	if _, err := dedup.NewVersioned(0, good); !errors.Is(err, broker.ErrInvalid) {
		t.Errorf("no dialect: %v", err)
	}
	v, err := dedup.NewVersioned(dedup.PostgreSQL, good)
	if err != nil {
		t.Fatal(err)
	}
	if want := `INSERT INTO "s"."t" AS old_row ("a", "v") VALUES ($1, $2) ON CONFLICT ("a") DO UPDATE SET "v" = excluded."v" WHERE old_row."v" < excluded."v"`; v.Query() != want {
		t.Error(v.Query())
	}
	if got := fmt.Sprint(dedup.PostgreSQL, dedup.SQLite, dedup.MySQL, dedup.Dialect(9)); got != "PostgreSQL SQLite MySQL Dialect(9)" {
		t.Error(got)
	}
}

// Write stores an order's state only if its version is newer than the stored version. So a
// duplicate or an outdated message has no effect.
func ExampleVersioned_Write() {
	store, _, closeBank := openBank()
	defer closeBank()
	ctx := context.Background()
	if _, err := store.DB().Exec("CREATE TABLE orders (id TEXT PRIMARY KEY, version INTEGER NOT NULL, state TEXT NOT NULL)"); err != nil {
		fmt.Println(err)
	}
	orders, err := dedup.NewVersioned(dedup.SQLite, dedup.VersionedTable{Name: "orders", Key: []string{"id"}, Version: "version", Columns: []string{"state"}})
	if err != nil {
		fmt.Println(err)
	}
	for _, m := range []struct {
		version int64
		state   string
	}{{1, "placed"}, {3, "shipped"}, {3, "shipped"}, {2, "paid"}} {
		outcome, err := orders.Write(ctx, dedup.ExecSQL(store.DB()), m.version, []any{"8812"}, m.state)
		fmt.Println(m.state, outcome, err)
	}
	// Output:
	// placed applied <nil>
	// shipped applied <nil>
	// shipped duplicate <nil>
	// paid duplicate <nil>
}
