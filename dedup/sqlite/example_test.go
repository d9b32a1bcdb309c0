package sqlite_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/sqlite"
)

// An inbox applies the effect for an ID once. Later calls with that ID skip the effect.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := sqlite.Open(ctx, filepath.Join(dir, "shop.db"), sqlite.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	if _, err := store.DB().ExecContext(ctx, "CREATE TABLE invoices (order_id TEXT)"); err != nil {
		log.Fatal(err)
	}

	inbox := dedup.New(store, "orders/billing", dedup.Options{})
	for range 2 {
		outcome, err := inbox.Once(ctx, dedup.Key{ID: "order-17"}, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ('order-17')")
			return err
		})
		fmt.Println(outcome == dedup.Applied, err)
	}
	// Output:
	// true <nil>
	// false <nil>
}
