package failed

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/claimfirst"
	"github.com/onceline/onceline/internal/sqlstore"
)

// Claim calls the store's Claim, except for messages whose handler must not run now, because the
// table has the message itself or a retry of its key. The claim of such a message is Held or Seen.
// rowOf returns the message of a marker, or nil if the marker is an alias.
//
// For a single message, the check is part of the store's own statement, and costs no round trip.
func (t *Table) Claim(ctx context.Context, tx *sql.Tx, markers []dedup.Marker, claims []dedup.Claim, rowOf func(dedup.Marker) *Row) error {
	var rows []*Row
	for _, m := range markers {
		if r := rowOf(m); r != nil {
			rows = append(rows, r)
		}
	}
	if len(markers) == 1 && len(rows) == 1 && claimfirst.Promised(ctx) && t.dialect != sqlstore.SQLite {
		return t.db.Claim(claimfirst.OnlyIf(ctx, t.mayRunCondition(rows[0])), tx, markers, claims)
	}
	if err := t.db.Claim(ctx, tx, markers, claims); err != nil || len(rows) == 0 {
		return err
	}
	waiting, err := t.mustWait(ctx, tx, rows)
	if err != nil {
		return err
	}
	var unwanted []dedup.Marker
	for i, m := range markers {
		if claims[i] == dedup.Fresh && waiting[m] {
			claims[i], unwanted = dedup.Held, append(unwanted, m)
		}
	}
	return t.db.Release(ctx, tx, unwanted)
}

// mayRunCondition returns the opposite of [Table.mustWait] as a SQL expression without parameters.
func (t *Table) mayRunCondition(r *Row) string {
	marker := fmt.Sprintf("x'%x'", r.marker)
	if t.dialect == sqlstore.Postgres {
		marker = fmt.Sprintf(`E'\\x%x'`, r.marker)
	}
	condition := "NOT EXISTS (SELECT 1 FROM " + t.prefix + tableName + " f WHERE f.marker = " + marker + ")"
	if r.keyHash != 0 {
		condition += " AND NOT " + t.keyWaitsCondition(fmt.Sprint(r.keyHash))
	}
	return condition
}

// keyWaitsCondition returns a SQL expression that is true if a key has a scheduled row.
func (t *Table) keyWaitsCondition(hash string) string {
	query := "SELECT 1 FROM " + t.prefix + tableName + " f WHERE f.key_hash = " + hash + " AND f.state = 0"
	if t.dialect == sqlstore.Postgres { // for EXISTS it scans the table if the key has many blocked rows
		return "((" + query + " ORDER BY f.seq LIMIT 1) IS NOT NULL)"
	}
	return "EXISTS (" + query + ")"
}

// mustWait returns the markers of the rows that are in the table, or whose key has a scheduled row.
func (t *Table) mustWait(ctx context.Context, tx *sql.Tx, rows []*Row) (map[dedup.Marker]bool, error) {
	args := make([]any, 2*len(rows))
	for i, r := range rows {
		args[i], args[len(rows)+i] = r.marker, r.keyHash
	}
	list := "(?" + strings.Repeat(", ?", len(rows)-1) + ")"
	waiting := map[dedup.Marker]bool{}
	var found Row
	return waiting, t.query(ctx, tx, []any{&found.marker, &found.keyHash}, func() {
		waiting[found.Marker()] = true
		for _, r := range rows {
			if r.keyHash != 0 && r.keyHash == found.keyHash {
				waiting[r.Marker()] = true
			}
		}
	}, "SELECT marker, 0 FROM {table} WHERE marker IN "+list+" UNION ALL SELECT marker, key_hash FROM {table} WHERE state = 0 AND key_hash IN "+list, args...)
}

// lockKeys locks keys until tx ends, in an order that avoids deadlocks. It ignores the hash zero.
// Different keys can share a lock, so no handler may run while tx holds one.
func (t *Table) lockKeys(ctx context.Context, tx *sql.Tx, hashes ...int64) error {
	statement := "SELECT pg_advisory_xact_lock(hashtext('" + tableName + "'), ?::integer)"
	switch t.dialect {
	case sqlstore.SQLite: // it has only one writer
		return nil
	case sqlstore.MySQL:
		statement = "INSERT INTO {table}_lock (slot) VALUES (?) ON DUPLICATE KEY UPDATE slot = slot"
	}
	var slots []int64
	for _, hash := range hashes {
		if hash != 0 {
			slots = append(slots, hash&0xffff)
		}
	}
	slices.Sort(slots)
	for _, slot := range slices.Compact(slots) {
		if _, err := t.exec(ctx, tx, statement, slot); err != nil {
			return err
		}
	}
	return nil
}

// oldestOfKey returns the oldest row of a key in a state. marker is nil if there is none.
func (t *Table) oldestOfKey(ctx context.Context, tx *sql.Tx, keyHash int64, state int) (marker []byte, seq int64, err error) {
	if keyHash != 0 {
		_, err = t.queryRow(ctx, tx, []any{&marker, &seq}, fmt.Sprintf("SELECT marker, seq FROM {table} WHERE key_hash = ? AND state = %d ORDER BY seq LIMIT 1", state), keyHash)
	}
	return marker, seq, err
}

// scheduleOldest makes the oldest waiting row of a locked key its scheduled row. If an attempt of
// another row has begun, that row stays scheduled until the attempt has a result.
func (t *Table) scheduleOldest(ctx context.Context, tx *sql.Tx, keyHash int64) error {
	next, nextSeq, err := t.oldestOfKey(ctx, tx, keyHash, blocked)
	if err != nil || next == nil {
		return err
	}
	current, currentSeq, err := t.oldestOfKey(ctx, tx, keyHash, scheduled)
	if err != nil || current != nil && currentSeq < nextSeq {
		return err
	}
	if current != nil { // an operator has retried an older dead letter
		if idle, err := t.exec(ctx, tx, "UPDATE {table} SET state = 1 WHERE marker = ? AND starts = 0", current); err != nil || !idle {
			return err
		}
	}
	// A due time in the past would put a long backlog of one key ahead of all other retries.
	_, err = t.exec(ctx, tx, "UPDATE {table} SET state = 0, due = CASE WHEN due > {now} THEN due ELSE {now} END WHERE marker = ?", next)
	return err
}
