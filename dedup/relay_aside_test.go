package dedup_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/testing/logtest"
)

const blockedRows = 60

// drainBlockedKey drains an outbox with a trigger, in which blockedRows rows follow a row that is parked.
func drainBlockedKey(t *testing.T, trigger string) (*dedup.DB, dedup.RelayStats) {
	db, err := dedup.Open(t.Context(), "sqlite://"+filepath.Join(t.TempDir(), "a.db"), dedup.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	msgs := append([]broker.Message{{ID: "head", Key: "k"}}, slices.Repeat([]broker.Message{{Key: "k"}}, blockedRows)...)
	out := dedup.NewOutbox(db, "orders", dedup.OutboxOptions{})
	err = out.InTx(t.Context(), func(tx *sql.Tx) error {
		if _, err := tx.Exec("CREATE TRIGGER test AFTER UPDATE OF due ON onceline_outbox " + trigger); err != nil {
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
	return db, r.Stats()
}

// An operator may drop a parked row while a relay sets aside the rows behind it. The drop then finds
// no row to restore. A trigger deletes the parked row at that moment.
func TestRowsAreRestoredIfTheirBlockerIsDroppedWhileTheyAreSetAside(t *testing.T) {
	if _, stats := drainBlockedKey(t, "WHEN new.state = 0 BEGIN DELETE FROM onceline_outbox WHERE state = 2; END"); stats.Sent() != blockedRows {
		t.Errorf("sent %d of %d", stats.Sent(), blockedRows)
	}
}

func TestDropLogsAFailedRestore(t *testing.T) {
	db, _ := drainBlockedKey(t, "WHEN old.due IS NOT NULL BEGIN SELECT RAISE(ABORT, 'out of space'); END")
	log := logtest.Capture(t)
	if n, err := db.DropOutbox(t.Context(), "orders", 1); n != 1 || err != nil {
		t.Errorf("dropped %d: %v", n, err)
	}
	if text := log.Take(); !strings.Contains(text, "out of space") {
		t.Errorf("logged %q", text)
	}
}
