// Package downtime makes a service's markers outlive a time in which no process has used them. A
// broker may keep messages for longer than the window, and deliver them again to a group that returns.
//
// Markers expire by the longest window in the store's table onceline_window, whichever process and
// release deletes them. A store that writes or expires markers adds a row about once an hour, so the
// age of the newest row is the downtime. It is recorded as a longer window.
package downtime

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/internal/service/sqltable"
)

// These durations are in seconds, like the table's columns.
const (
	day = 24 * 60 * 60
	// minDowntime is the longest downtime that is ignored.
	minDowntime = 4 * day
	// minWindow is the shortest window that is extended. A shorter one is below the default on purpose.
	minWindow = 7 * day
	// maxWindow limits an extended window.
	maxWindow = 30 * day
	// rowMargin is the time by which a store's new row outlasts its window.
	rowMargin = 2 * 60 * 60
)

// window is a row of the table. A store's IDs are never negative, and those of extended windows are.
type window struct{ id, length, expires int64 }

func (w window) isExtended() bool { return w.id < 0 }

// lastUse returns when a store added the row. An extended window has the time of its original.
func (w window) lastUse() int64 { return w.expires - w.length - rowMargin }

// Guard records the downtimes of one database. It is safe for concurrent use, also by several processes.
type Guard struct {
	table    *sqltable.Table
	extended atomic.Int64 // the longest extended window that the last check has found, or zero
}

// NewGuard returns the guard of a database. Call [Guard.Record] before the process writes a marker.
func NewGuard(d *sqltable.Database) *Guard { return &Guard{table: d.Table("onceline_window")} }

// Window returns the age up to which markers are kept at present.
func (g *Guard) Window() time.Duration {
	return max(g.table.DB.Window(), time.Duration(g.extended.Load())*time.Second)
}

// Record extends the windows if a downtime has just ended. It does nothing if the table is missing or
// denied, about which the store warns.
func (g *Guard) Record(ctx context.Context) error {
	err := g.record(ctx)
	if err != nil && !g.table.IsMissing(err) && !g.table.IsDenied(err) {
		return fmt.Errorf("check the table onceline_window for a downtime: %w", err)
	}
	return nil
}

func (g *Guard) record(ctx context.Context) error {
	var (
		stored []window
		w      window
		micros int64
	)
	err := g.table.Query(ctx, g.table.DB.SQL, []any{&w.id, &w.length, &w.expires, &micros}, func() { stored = append(stored, w) },
		"SELECT id, seconds, expires, {now} FROM {table}")
	if err != nil {
		return err
	}
	now := micros / 1e6

	added := extend(stored, now)
	if len(added) > 0 {
		// A new row ends the downtime, so that the next process doesn't add it again.
		length := int64(g.table.DB.Window() / time.Second)
		added = append(added, window{id: rand.Int64(), length: length, expires: now + length + rowMargin})
		if err := g.insert(ctx, added); err != nil {
			return err
		}
	}

	var longest int64
	for _, w := range append(stored, added...) {
		if w.isExtended() && w.expires > now {
			longest = max(longest, w.length)
		}
	}
	g.extended.Store(longest)
	return nil
}

// extend returns the extended windows for a downtime that ends now, if there is one. Each lapses when
// its original would have lapsed without the downtime.
func extend(stored []window, now int64) (extended []window) {
	var lastUse int64
	newest := map[int64]window{} // by length
	for _, w := range stored {
		lastUse = max(lastUse, w.lastUse())
		if w.length >= minWindow && w.expires > newest[w.length].expires {
			newest[w.length] = w
		}
	}
	downtime := now - lastUse
	if downtime <= minDowntime {
		return nil
	}

	for _, w := range newest {
		more := min(downtime, maxWindow-w.length)
		if more > 0 && w.expires+more > now {
			extended = append(extended, window{id: ^rand.Int64(), length: w.length + more, expires: w.expires + more})
		}
	}
	return extended
}

// insert adds the rows in one statement, so that another process sees all or none.
func (g *Guard) insert(ctx context.Context, rows []window) error {
	values := make([]string, len(rows))
	for i, w := range rows {
		values[i] = fmt.Sprintf("(%d, %d, %d)", w.id, w.length, w.expires)
	}
	return g.table.Transact(ctx, func(tx *sql.Tx) error {
		_, err := g.table.Exec(ctx, tx, "INSERT INTO {table} (id, seconds, expires) VALUES "+strings.Join(values, ", "))
		return err
	})
}
