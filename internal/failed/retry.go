package failed

import (
	"context"
	"database/sql"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/sqlstore"
)

// ErrLeaseLost means that another attempt has taken a row.
var ErrLeaseLost = errors.New("the attempt does not hold the message's lease; another attempt may have taken it")

// Add stores r with a result, unless the table has its message. It reports whether r is now
// scheduled. If r.Starts is 1, the caller then holds the row's lease until the result's delay ends.
func (t *Table) Add(ctx context.Context, tx *sql.Tx, r *Row, result Result) (isScheduled bool, err error) {
	if err := t.lockKeys(ctx, tx, r.keyHash); err != nil {
		return false, err
	}
	var stored, keyWaits bool
	_, err = t.queryRow(ctx, tx, []any{&stored, &keyWaits},
		"SELECT EXISTS (SELECT 1 FROM {table} WHERE marker = ?), "+t.keyWaitsCondition("?"), r.marker, r.keyHash)
	if err != nil || stored {
		return false, err
	}
	state, starts := scheduled, r.Starts
	switch {
	case result.Dead:
		state = dead
	case keyWaits && starts > 0:
		state, starts, result.Delay = blocked, 0, 0
	case keyWaits:
		state = blocked
	}
	reason, text := describe(result.Err)
	_, err = t.exec(ctx, tx, "INSERT INTO {table} (marker, consumer, key_hash, state, due, token, attempts, starts, reason, last_error, "+messageColumns+
		") VALUES (?, ?, ?, ?, {now} + ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
		append([]any{r.marker, r.consumer, sql.NullInt64{Int64: r.keyHash, Valid: r.keyHash != 0}, state, result.Delay.Microseconds(),
			r.token, result.Attempts, starts, reason, text}, messageValues(&r.Message)...)...)
	return state == scheduled, err
}

// NextDue returns the time until the first scheduled row of each consumer that has one. Its cost
// doesn't depend on the number of rows.
func (t *Table) NextDue(ctx context.Context, consumers ...string) (map[string]time.Duration, error) {
	const column = "(SELECT min(due) FROM {table} WHERE consumer = ? AND state = 0)"
	next := map[string]time.Duration{}
	for part := range slices.Chunk(consumers, 200) {
		var now int64
		due, into, args := make([]sql.NullInt64, len(part)), []any{&now}, []any{}
		for i, name := range part {
			into, args = append(into, &due[i]), append(args, name)
		}
		if _, err := t.queryRow(ctx, t.db.SQL, into, "SELECT {now}"+strings.Repeat(", "+column, len(part)), args...); err != nil {
			return nil, err
		}
		for i, name := range part {
			if due[i].Valid {
				next[name] = time.UnixMicro(due[i].Int64).Sub(time.UnixMicro(now))
			}
		}
	}
	return next, nil
}

// Take begins an attempt of the consumer's first due row, and returns it, or nil. The row is due
// again after the time that lease returns, unless the caller records a result. Without
// interrupted, Take skips the rows whose last attempt has no result.
//
// With [dedup.ErrCommitUnknown] it returns the row too, because the caller may hold its lease.
func (t *Table) Take(ctx context.Context, consumer string, interrupted bool, lease func(*Row) time.Duration) (r *Row, err error) {
	query := "SELECT marker, coalesce(key_hash, 0), attempts, starts + 1, " + messageColumns + " FROM {table}"
	if t.dialect == sqlstore.MySQL { // a scan and sort would lock every due row
		query += " FORCE INDEX (onceline_failed_due)"
	}
	query += " WHERE consumer = ? AND state = 0 AND due <= {now}"
	if !interrupted {
		query += " AND starts = 0"
	}
	query += " ORDER BY due LIMIT 1"
	if t.dialect != sqlstore.SQLite {
		query += " FOR UPDATE SKIP LOCKED"
	}
	found := false
	err = t.Transact(ctx, func(tx *sql.Tx) (err error) {
		var m storedMessage
		r = &Row{consumer: consumer, token: rand.Int64(), taken: true}
		if found, err = t.queryRow(ctx, tx, append([]any{&r.marker, &r.keyHash, &r.Attempts, &r.Starts}, m.fields()...), query, consumer); err != nil || !found {
			return err
		}
		r.Message = m.message()
		_, err = t.exec(ctx, tx, "UPDATE {table} SET due = {now} + ?, token = ?, starts = ? WHERE marker = ?", lease(r).Microseconds(), r.token, r.Starts, r.marker)
		return err
	})
	if !found || err != nil && !errors.Is(err, dedup.ErrCommitUnknown) {
		return nil, err
	}
	return r, err
}

// IsLeased reports whether r's attempt is still the current one, and has no result.
func (t *Table) IsLeased(ctx context.Context, tx *sql.Tx, r *Row) (bool, error) {
	return t.queryRow(ctx, tx, []any{new(int)}, "SELECT 1 FROM {table} WHERE marker = ? AND token = ?", r.marker, r.token)
}

// finishText removes a row's content. The rest outlives the inbox's marker, which may have expired
// while the message was stored.
const finishText = "UPDATE {table} SET state = 3, due = {now} + ?, token = -1, consumer = '', key_hash = NULL, " +
	"reason = '', last_error = '', id = '', ordering_key = '', headers = '', body = ''"

// Finish records the success of r's attempt. If it returns [ErrLeaseLost], tx must be rolled back.
func (t *Table) Finish(ctx context.Context, tx *sql.Tx, r *Row) error {
	if !r.taken { // this attempt has added the row, so the inbox's marker is new
		return t.endAttempt(ctx, tx, r, "DELETE FROM {table}")
	}
	return t.endAttempt(ctx, tx, r, finishText, t.db.Window().Microseconds())
}

// Record records the result of an attempt that did not succeed, or returns [ErrLeaseLost].
func (t *Table) Record(ctx context.Context, tx *sql.Tx, r *Row, result Result) error {
	const update = "UPDATE {table} SET due = {now} + ?, token = ?, "
	if result.Err == nil {
		return t.endAttempt(ctx, tx, r, update+"starts = starts - 1", result.Delay.Microseconds(), rand.Int64())
	}
	state := scheduled
	if result.Dead {
		state = dead
	}
	reason, text := describe(result.Err)
	return t.endAttempt(ctx, tx, r, update+"starts = 0, state = ?, attempts = ?, reason = ?, last_error = ?",
		result.Delay.Microseconds(), rand.Int64(), state, result.Attempts, reason, text)
}

// endAttempt applies statement to r if its attempt is the current one, and lets its key continue.
func (t *Table) endAttempt(ctx context.Context, tx *sql.Tx, r *Row, statement string, args ...any) error {
	if err := t.lockKeys(ctx, tx, r.keyHash); err != nil {
		return err
	}
	switch current, err := t.exec(ctx, tx, statement+" WHERE marker = ? AND token = ?", append(args, r.marker, r.token)...); {
	case err != nil:
		return err
	case !current:
		return ErrLeaseLost
	}
	return t.scheduleOldest(ctx, tx, r.keyHash)
}

// Expire deletes the finished rows that are older than the inbox's window. It implements
// [dedup.Expirer].
func (t *Table) Expire(ctx context.Context) (total int64, err error) {
	for {
		var marker []byte
		var markers [][]byte
		err := t.query(ctx, t.db.SQL, []any{&marker}, func() { markers = append(markers, marker) },
			"SELECT marker FROM {table} WHERE consumer = '' AND state = 3 AND due < {now} ORDER BY due LIMIT 500")
		if err != nil || len(markers) == 0 {
			return total, err
		}
		// MySQL may run a DELETE of several rows as a scan, which waits for unrelated transactions.
		err = t.Transact(ctx, func(tx *sql.Tx) error {
			for _, m := range markers {
				if _, err := t.exec(ctx, tx, "DELETE FROM {table} WHERE marker = ? AND state = 3", m); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return total, err
		}
		total += int64(len(markers))
	}
}
