package sqltx

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// BacklogsQuery works like [BacklogQuery], but returns a row for each topic.
// Read the rows with [CollectBacklogs].
func BacklogsQuery(table, now string) string {
	// Comparing the column topic with itself selects every row.
	return strings.Replace(BacklogQuery(table, "topic", now), "SELECT ", "SELECT topic, ", 1) + " GROUP BY topic"
}

// CollectBacklogs returns a function that adds a row of [BacklogsQuery] to backlogs.
func CollectBacklogs(backlogs map[string]dedup.OutboxBacklog) func(scan Scanner) error {
	return func(scan Scanner) error {
		var topic string
		b, err := ScanBacklog(func(into ...any) error { return scan(append([]any{&topic}, into...)...) })
		backlogs[topic] = b
		return err
	}
}

// ListQuery returns the query for [CollectEntries]. The string arguments are SQL fragments.
// table is the outbox, key is its column for the ordering key, topic is an expression for
// q.Topic, and now is an expression for the current time in microseconds.
func ListQuery(q dedup.OutboxQuery, table, key, topic, now string) (string, error) {
	delayed := "attempts = 0 AND coalesce(due, 0) > " + now
	condition, known := map[dedup.RowStatus]string{
		"":               "",
		dedup.RowWaiting: " AND state = " + Waiting + " AND NOT (" + delayed + ")",
		dedup.RowDelayed: " AND state = " + Waiting + " AND " + delayed,
		dedup.RowHeld:    " AND state = " + Held,
		dedup.RowParked:  " AND state = " + Parked,
	}[q.Status]
	if !known {
		return "", broker.Errorf(broker.ErrInvalid, nil, "the status %q is not waiting, delayed, held or parked", q.Status)
	}
	if q.Limit < 1 {
		return "", broker.Errorf(broker.ErrInvalid, nil, "the limit is %d, and must be at least 1", q.Limit)
	}
	status := "CASE WHEN state = " + Held + " THEN 'held' WHEN state = " + Parked + " THEN 'parked' WHEN " + delayed + " THEN 'delayed' ELSE 'waiting' END"
	return fmt.Sprintf("SELECT seq, id, %s, %s, coalesce(reason, ''), attempts, length(body), at, due FROM %s WHERE topic = %s%s AND seq > %d ORDER BY seq LIMIT %d",
		key, status, table, topic, condition, q.After, q.Limit), nil
}

// CollectEntries returns a function that appends a row of [ListQuery] to entries.
func CollectEntries(entries *[]dedup.OutboxEntry) func(scan Scanner) error {
	return func(scan Scanner) error {
		var e dedup.OutboxEntry
		var id, key []byte
		var status string
		var at int64
		var due *int64
		err := scan(&e.Seq, &id, &key, &status, &e.Reason, &e.Attempts, &e.Size, &at, &due)
		e.ID, e.Key, e.Status, e.Time = string(id), string(key), dedup.RowStatus(status), time.UnixMicro(at)
		if due != nil && *due > maxReservedDue {
			e.Due = time.UnixMicro(*due)
		}
		*entries = append(*entries, e)
		return err
	}
}

// RowQuery returns the query for [CollectRow]. The string arguments are as for [ListQuery].
func RowQuery(table, key, topic string, seq int64) string {
	return fmt.Sprintf("SELECT seq, id, %s, meta, body, at FROM %s WHERE topic = %s AND seq = %d", key, table, topic, seq)
}

// CollectRow returns a function that reads the result of [RowQuery] into r.
func CollectRow(r *dedup.OutboxRow) func(scan Scanner) error {
	return func(scan Scanner) error {
		var id, key []byte
		var at int64
		err := scan(&r.Seq, &id, &key, &r.Meta, &r.Body, &at)
		r.ID, r.Key, r.Time = string(id), string(key), time.UnixMicro(at)
		return err
	}
}

// ReplaceParked replaces a parked row's content and releases the row. It reports whether the row
// was parked.
func (x *Outbox) ReplaceParked(ctx context.Context, transact Transactor, topic string, r dedup.OutboxRow) (bool, error) {
	n, err := transact.Exec(ctx, `UPDATE {schema}onceline_outbox SET meta = ?, body = ?, state = `+Waiting+`, tried = NULL, due = NULL, reason = NULL
		WHERE seq = ? AND topic = ? AND state = `+Parked, r.Meta, Blob(r.Body), r.Seq, topic)
	if err != nil || n == 0 {
		return false, err
	}
	x.Restore(ctx, topic)
	return true, nil
}
