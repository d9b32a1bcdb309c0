package engine

import (
	"database/sql"
	"testing"

	"github.com/onceline/onceline/dedup"
)

func TestPoolOfSevenOrMoreLeavesAConnectionForTheApplication(t *testing.T) {
	pool := sql.OpenDB(nil) // it never connects
	defer pool.Close()
	for size := 7; size <= 40; size++ {
		pool.SetMaxOpenConns(size)
		e := New(Options{DB: &dedup.DB{SQL: pool}})

		handlers, relay := size/2, size/4
		used := handlers + relay + cap(e.tableConns)
		if e.downloadConn != e.tableConns {
			used += cap(e.downloadConn)
		}
		if used >= size {
			t.Errorf("the service can use %d of %d connections", used, size)
		}
	}
}
