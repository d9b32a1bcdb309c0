package sqlite_test

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/dedup/internal/storetest"
	"github.com/onceline/onceline/dedup/sqlite"
	"github.com/onceline/onceline/internal/testing/logtest"
)

func TestSchema(t *testing.T) {
	type store = storetest.SchemaStore[*sql.Tx]
	storetest.RunSchema(t, func(t *testing.T) storetest.SchemaSetup[*sql.Tx] {
		path := filepath.Join(t.TempDir(), "a.db")
		first := openFile(t, path, sqlite.Options{})
		return storetest.SchemaSetup[*sql.Tx]{
			Open: func(window time.Duration, now func() time.Time) (store, error) {
				return openFile(t, path, sqlite.Options{Window: window, Now: now}), nil
			},
			Latest: len(sqlite.Migrations()),
			Exec: func(t *testing.T, query string) {
				if _, err := first.DB().Exec(strings.ReplaceAll(query, "{schema}.", "")); err != nil {
					t.Fatal(err)
				}
			},
			SingleWriter: true,
		}
	})
}

// TestRollbackJournal: with SQLite's default journal a commit needs synchronous = EXTRA to
// survive a power cut. The store uses it for its own transactions, and Verify warns that
// the caller's lack it.
func TestRollbackJournal(t *testing.T) {
	logged := logtest.Capture(t)
	for _, c := range []struct {
		params      string
		synchronous int
		warns       bool
	}{
		{"", 3, true},
		{"_pragma=synchronous(EXTRA)", 3, false},
		{"_pragma=journal_mode(WAL)", 2, false},
	} {
		db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "a.db")+"?"+c.params)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		s, err := sqlite.New(t.Context(), db, sqlite.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		var got int
		err = s.Transact(t.Context(), func(tx *sql.Tx) error { return tx.QueryRow("PRAGMA synchronous").Scan(&got) })
		if err != nil || got != c.synchronous {
			t.Errorf("%q: synchronous is %d in a transaction, want %d: %v", c.params, got, c.synchronous, err)
		}
		if err := s.Verify(t.Context()); err != nil || strings.Contains(logged.Take(), "power cut") != c.warns {
			t.Errorf("%q: Verify: %v, want no error and warning=%t", c.params, err, c.warns)
		}
		if err := s.VerifyOutbox(t.Context()); err != nil {
			t.Errorf("%q: a relay can't start: %v", c.params, err)
		}
	}
}
