package sqlite

import (
	"database/sql"
	"errors"
	"sync/atomic"

	driver "modernc.org/sqlite"
)

// errRolledBack means that the transaction ended before the store's commit.
var errRolledBack = errors.New("dedup/sqlite: the transaction was rolled back, for example by an interrupted write whose error was ignored")

// guard refuses every commit on conn until end is called, which reports whether the transaction
// has been rolled back in the meantime.
//
// SQLite rolls back the whole transaction if a write is interrupted, or fails with OR ROLLBACK. It
// would then commit each later statement of an effect at once, without the marker.
//
// guard does nothing if a wrapper of the driver hides its hooks.
func guard(conn *sql.Conn) (end func() error) {
	setHooks := func(commit driver.CommitHookFn, rollback driver.RollbackHookFn) {
		// Raw fails only if the connection is closed, which removes its hooks.
		_ = conn.Raw(func(c any) error {
			if hooks, ok := c.(driver.HookRegisterer); ok {
				hooks.RegisterCommitHook(commit)
				hooks.RegisterRollbackHook(rollback)
			}
			return nil
		})
	}
	var rolledBack atomic.Bool
	setHooks(func() int32 { return 1 }, func() { rolledBack.Store(true) })
	return func() error {
		if setHooks(nil, nil); rolledBack.Load() {
			return errRolledBack
		}
		return nil
	}
}
