package storetest

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/onceline/onceline/dedup"
)

// FrozenReader checks that a consumer loses its markers if it stops reading in the middle of a result.
// large is a query whose result doesn't fit into the socket buffers.
func FrozenReader(t *testing.T, url string, o dedup.OpenOptions, large string) {
	ctx := t.Context()
	o.NoMaintenance = true
	open := func(idle time.Duration) *dedup.Inbox[*sql.Tx] {
		o.IdleTimeout = idle
		db, err := dedup.Open(ctx, url, o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = db.Close() })
		return dedup.New(db, t.Name(), dedup.Options{Attempts: 1})
	}
	other := open(0)
	o.NoMigrate, o.NoVerify = true, true
	frozen := open(time.Second)

	var outcome dedup.Outcome
	var err error
	takeOver := func(ctx context.Context, tx *sql.Tx) error {
		rows, failed := tx.QueryContext(ctx, large)
		if failed != nil {
			return failed
		}
		defer rows.Close()
		for deadline := time.Now().Add(patience); outcome != dedup.Applied && time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			outcome, err = other.Once(ctx, byID("a"), func(context.Context, *sql.Tx) error { return nil })
		}
		return nil
	}
	// On a busy machine the session may be idle for a second before the query.
	for deadline := time.Now().Add(patience); outcome == dedup.Unknown && time.Now().Before(deadline); {
		if first, _ := frozen.Once(ctx, byID("a"), takeOver); first == dedup.Applied {
			t.Error("the frozen consumer kept its session")
		}
	}
	is(t, outcome, err, dedup.Applied, nil)
}
