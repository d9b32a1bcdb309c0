//go:build !race

// Much data in one goroutine, which takes the race detector ten times as long and shows
// it nothing.

package sqlite_test

import (
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/onceline/onceline/dedup/internal/storetest"
	"github.com/onceline/onceline/dedup/sqlite"
	driver "modernc.org/sqlite"
)

func TestLongOutbox(t *testing.T) {
	s := open(t, sqlite.Options{})
	storetest.LongOutbox(t, s, func(n int) {
		if _, err := s.DB().Exec(`WITH RECURSIVE g (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM g WHERE i < ?)
			INSERT INTO onceline_outbox (topic, lane, hash, at, added, id, key, meta, body) SELECT 'long', i % 64, 1 + i % 200, 1, 1, CAST(i AS BLOB), x'6b', x'', x'62' FROM g`, n); err != nil {
			t.Fatal(err)
		}
	}, func() {
		if _, err := s.DB().Exec("ANALYZE"); err != nil {
			t.Fatal(err)
		}
	}, pagesRead(t, s))
}

func TestDelayedOutbox(t *testing.T) {
	s := open(t, sqlite.Options{})
	storetest.DelayedOutbox(t, s, pagesRead(t, s))
}

func TestBlockedOutbox(t *testing.T) {
	var clock ahead
	s := open(t, sqlite.Options{Now: clock.now})
	storetest.BlockedOutbox(t, storetest.OutboxSetup[*sql.Tx]{Driver: s, Forward: clock.forward}, func(statement string) {
		if _, err := s.DB().Exec(strings.ReplaceAll(statement, "{outbox}", "onceline_outbox")); err != nil {
			t.Fatal(err)
		}
	}, pagesRead(t, s))
}

// pagesRead returns a function that counts the pages that the store has read so far.
func pagesRead(t *testing.T, s *sqlite.Store) func() int64 {
	return func() (pages int64) {
		conn, err := s.DB().Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := conn.Raw(func(c any) error {
			hits, _, hitErr := c.(driver.DBStatus).Status(driver.DBStatusCacheHit, false)
			misses, _, missErr := c.(driver.DBStatus).Status(driver.DBStatusCacheMiss, false)
			pages = int64(hits + misses)
			return errors.Join(hitErr, missErr)
		}); err != nil {
			t.Fatal(err)
		}
		return pages
	}
}
