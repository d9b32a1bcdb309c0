package failed

import (
	"context"
	"database/sql"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/sqlstore"
)

// idleTimeout limits the time between two statements of the table's own transactions. If a process
// loses its host in one, the other replicas' batches wait for its keys for that long. So it must be
// shorter than the time that a lease allows for recording a result.
const idleTimeout = 3 * time.Second

// slowestLink is the speed that the timeouts allow for, in bytes of content a second. Hexadecimal
// text doubles the bytes on the wire.
const slowestLink = 32 << 10

// TransferTime returns the time that a timeout allows for transferring size bytes of content.
func TransferTime(size int) time.Duration { return time.Duration(size/slowestLink) * time.Second }

// idleTimeoutFor returns the idle timeout of a transaction that transfers size bytes. PostgreSQL counts
// an upload as idle time. Every server counts a download, once the result is in the network's buffers.
func idleTimeoutFor(size int) time.Duration {
	return idleTimeout + TransferTime(size)
}

// Transact runs f in a transaction of the store, and retries after a deadlock or a lock timeout.
func (t *Table) Transact(ctx context.Context, f func(tx *sql.Tx) error) error {
	return t.store.Transact(ctx, f)
}

// transactOwn is like [Table.Transact] for a transaction in which no handler runs. f must stop at the
// first error, and must run [Table.lockKeys] with the same idle timeout before it locks a row.
func (t *Table) transactOwn(ctx context.Context, idle time.Duration, f func(tx *sql.Tx) error) error {
	return t.store.RetryConflicts(ctx, func() error { return t.transactOnce(ctx, idle, f) })
}

func (t *Table) transactOnce(ctx context.Context, idle time.Duration, f func(tx *sql.Tx) error) error {
	began := time.Now()
	err := t.store.TransactBriefly(ctx, idle, f)
	if time.Since(began) > floorMargin { // a poll may have raised a floor above the rows that it has written
		t.floors.Store(nil)
	}
	return err
}

// lockKeys returns the statements that configure one of the table's own transactions, and lock keys.
func (t *Table) lockKeys(keys []int64, idle time.Duration) []sqlstore.Statement {
	return append(t.store.BriefSettings(idle), t.keyLocks(keys)...)
}

// withKeysLocked runs f in one of the table's own transactions, which has locked keys.
func (t *Table) withKeysLocked(ctx context.Context, keys []int64, f func(sqlstore.Session) error) error {
	return t.withKeysLockedFor(ctx, keys, idleTimeout, f)
}

func (t *Table) withKeysLockedFor(ctx context.Context, keys []int64, idle time.Duration, f func(sqlstore.Session) error) error {
	return t.transactOwn(ctx, idle, func(tx *sql.Tx) error {
		session := t.store.Session(tx)
		if err := session.Queue(ctx, t.lockKeys(keys, idle)...); err != nil {
			return err
		}
		return f(session)
	})
}

// read runs queries that need no transaction, except for the planner's settings.
func (t *Table) read(ctx context.Context, queries ...sqlstore.Statement) error {
	return t.store.ReadByIndex(ctx, queries...)
}

// AddingDriver returns the driver for an inbox whose only effect is [Table.AddAll].
func (t *Table) AddingDriver() dedup.Driver[*sql.Tx] { return addingDriver{t.db, t} }

type addingDriver struct {
	dedup.SQLStore
	t *Table
}

func (d addingDriver) Transact(ctx context.Context, f func(*sql.Tx) error) error {
	return d.t.transactOnce(ctx, idleTimeout, f)
}
