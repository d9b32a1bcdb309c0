package dedup_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"slices"
	"testing"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// An operator may drop a parked row while a relay sets aside the rows behind it. The drop then finds
// no row to restore. A trigger deletes the parked row at that moment.
func TestRowsAreRestoredIfTheirBlockerIsDroppedWhileTheyAreSetAside(t *testing.T) {
	db, err := dedup.Open(t.Context(), "sqlite://"+filepath.Join(t.TempDir(), "a.db"), dedup.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	const rows = 60
	msgs := append([]broker.Message{{ID: "head", Key: "k"}}, slices.Repeat([]broker.Message{{Key: "k"}}, rows)...)
	out := dedup.NewOutbox(db, "orders", dedup.OutboxOptions{})
	err = out.InTx(t.Context(), func(tx *sql.Tx) error {
		if _, err := tx.Exec("CREATE TRIGGER operator AFTER UPDATE OF due ON onceline_outbox WHEN new.state = 0 BEGIN DELETE FROM onceline_outbox WHERE state = 2; END"); err != nil {
			return err
		}
		return out.AddTx(t.Context(), tx, msgs...)
	})
	if err != nil {
		t.Fatal(err)
	}
	r := dedup.NewRelay(db, "orders", &fakePublisher{answer: func(_ context.Context, m broker.Message) broker.Receipt {
		if m.ID == "head" {
			return broker.Receipt{Verdict: broker.Refused, Err: broker.ErrTooLarge}
		}
		return broker.Receipt{Verdict: broker.Stored}
	}}, dedup.RelayOptions{ErrorHook: func(error) {}})
	for range 2 {
		if _, err := r.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if sent := r.Stats().Sent(); sent != rows {
		t.Errorf("sent %d of %d", sent, rows)
	}
}
