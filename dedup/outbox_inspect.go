package dedup

import (
	"context"
	"time"

	"github.com/onceline/onceline/broker"
)

// OutboxInspector is an optional interface of an [OutboxStore] that shows an operator the
// contents of the outbox. [DB] and the stores for PostgreSQL, MySQL and SQLite implement it.
// Its methods lock no row, and are safe for concurrent use.
type OutboxInspector interface {
	// OutboxBacklogs counts the rows of each topic that has any. It reads the whole outbox.
	OutboxBacklogs(ctx context.Context) (map[string]OutboxBacklog, error)
	// ListOutbox returns the rows that q selects, in the order of Seq. An unknown status or a
	// limit below 1 is [broker.ErrInvalid].
	ListOutbox(ctx context.Context, q OutboxQuery) ([]OutboxEntry, error)
}

// OutboxQuery selects one page of a topic's rows.
type OutboxQuery struct {
	Topic string
	// Status selects the rows with this status. Empty selects all rows.
	Status RowStatus
	// After is the last Seq of the previous page, or zero for the first page.
	After int64
	// Limit is the maximum number of rows. A page with fewer rows is the last one.
	Limit int
}

// RowStatus is the status of a row in an outbox. [OutboxBacklog] has a count for each one.
type RowStatus string

// The statuses of a row.
const (
	RowWaiting RowStatus = "waiting" // to be sent or retried
	RowDelayed RowStatus = "delayed" // its NotBefore is in the future
	RowHeld    RowStatus = "held"    // not resent, because that could store a duplicate; see [OutboxHeld]
	RowParked  RowStatus = "parked"  // refused permanently by the broker; see [OutboxParked]
)

// OutboxEntry describes a row of an outbox, without the message's headers and body.
type OutboxEntry struct {
	Seq      int64 // the row's number, for ReleaseOutbox and DropOutbox
	ID, Key  string
	Status   RowStatus
	Reason   string    // why the last attempt failed
	Attempts int       // failed attempts
	Size     int64     // the body's length in bytes
	Time     time.Time // the message's time
	Due      time.Time // the end of the delay or of the wait for a retry, or zero
}

// OutboxBacklogs implements [OutboxInspector]. The error is [broker.ErrUnsupported] if the
// store does not.
func (db *DB) OutboxBacklogs(ctx context.Context) (map[string]OutboxBacklog, error) {
	store, err := db.outboxInspector()
	if err != nil {
		return nil, err
	}
	return store.OutboxBacklogs(ctx)
}

// ListOutbox implements [OutboxInspector]. The error is [broker.ErrUnsupported] if the store
// does not.
func (db *DB) ListOutbox(ctx context.Context, q OutboxQuery) ([]OutboxEntry, error) {
	store, err := db.outboxInspector()
	if err != nil {
		return nil, err
	}
	return store.ListOutbox(ctx, q)
}

func (db *DB) outboxInspector() (OutboxInspector, error) {
	store, ok := db.SQLStore.(OutboxInspector)
	if !ok {
		return nil, broker.Errorf(broker.ErrUnsupported, nil, "dedup: store %T does not implement OutboxInspector", db.SQLStore)
	}
	return store, nil
}
