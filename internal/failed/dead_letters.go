package failed

import (
	"context"
	"database/sql"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/onceline/onceline/broker"
)

// Filter selects the dead letters that match all of its non-empty fields.
type Filter struct {
	Topic, Group, ID string
	// Reason matches the whole of a dead letter's Reason or Error.
	Reason string
	// Seqs selects the dead letters that have one of these values as their Seq.
	Seqs []int64
}

// where returns the filter as a WHERE clause.
func (f Filter) where() (clause string, args []any) {
	clause = " WHERE state = " + sqlDead
	add := func(condition string, values ...any) {
		clause, args = clause+" AND "+condition, append(args, values...)
	}
	switch consumer := Consumer(f.Topic, f.Group); {
	case f.Topic != "" && f.Group != "" && f.ID != "":
		add("marker = ?", markerOf(consumer, f.ID))
	case f.Topic != "" && f.Group != "":
		add("consumer = ?", consumer)
	case f.Topic != "":
		add("consumer > ? AND consumer < ?", consumer, f.Topic+"0") // "0" sorts directly after "/"
	case f.Group != "":
		add("substr(consumer, length(consumer) - ?) = ?", len(f.Group), consumer)
	}
	if f.ID != "" {
		add("id = ?", []byte(f.ID))
	}
	if f.Reason != "" {
		add("(reason = ? OR last_error = ?)", f.Reason, f.Reason)
	}
	if len(f.Seqs) > 0 {
		add("seq IN (?" + strings.Repeat(", ?", len(f.Seqs)-1) + ")")
		for _, seq := range f.Seqs {
			args = append(args, seq)
		}
	}
	return clause, args
}

// DeadLetter is a message whose last attempt has failed.
type DeadLetter struct {
	broker.Message
	Topic, Group string
	Reason       string // Error with "*" in place of IDs
	Error        string
	Attempts     int
	FailedAt     time.Time
	Seq          int64 // grows in the order in which messages were stored

	contentSize int64 // the bytes of the stored headers and body
}

// AsBrokerMessage returns d in the form of a broker's dead letter, with its group as the source.
func (d DeadLetter) AsBrokerMessage() *broker.DeadLetteredMessage {
	return &broker.DeadLetteredMessage{Message: d.Message, Reason: d.Error, Source: d.Group, SourceTopic: d.Topic, Attempts: d.Attempts, FailedAt: d.FailedAt}
}

// List returns up to limit dead letters whose Seq is above after, in the order of Seq. It holds all
// their bodies in memory, so a listing uses [Table.Summaries] and [Table.WithContent].
func (t *Table) List(ctx context.Context, f Filter, after int64, limit int) ([]DeadLetter, error) {
	return t.listDead(ctx, f, after, limit, messageColumns)
}

// Summaries is like [Table.List], but omits the headers and bodies.
func (t *Table) Summaries(ctx context.Context, f Filter, after int64, limit int) ([]DeadLetter, error) {
	return t.listDead(ctx, f, after, limit, "id, ordering_key, published, '', NULL")
}

// listDead implements List and Summaries. columns are the values of a [storedMessage].
func (t *Table) listDead(ctx context.Context, f Filter, after int64, limit int, columns string) (letters []DeadLetter, err error) {
	var (
		d        DeadLetter
		m        storedMessage
		consumer string
		due      int64
	)
	into := append([]any{&d.Seq, &consumer, &d.Reason, &d.Error, &d.Attempts, &due, &d.contentSize}, m.fields()...)
	where, args := f.where()
	query := "SELECT seq, consumer, reason, last_error, attempts, due, length(headers) + length(body), " + columns +
		" FROM {table}" + where + " AND seq > ? ORDER BY seq LIMIT ?"

	err = t.store.Query(ctx, t.db.SQL, into, func() {
		d.Topic, d.Group, _ = strings.Cut(consumer, "/")
		d.Message = m.message()
		d.FailedAt = time.UnixMicro(due)
		letters = append(letters, d)
	}, query, append(args, after, limit)...)
	return letters, err
}

// maxContentBytes limits the headers and bodies that one query of [Table.WithContent] reads. A larger
// message is read alone.
const maxContentBytes = 1 << 20

// WithContent reads the whole dead letters of summaries, a few at a time. It skips those that have
// been retried or deleted since. No query is open while the loop's body runs. An error ends the
// sequence.
func (t *Table) WithContent(ctx context.Context, summaries []DeadLetter) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for rest := summaries; len(rest) > 0; {
			seqs := seqsOfOneQuery(rest)
			rest = rest[len(seqs):]
			letters, err := t.List(ctx, Filter{Seqs: seqs}, 0, len(seqs))
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			for _, d := range letters {
				if !yield(d, nil) {
					return
				}
			}
		}
	}
}

// seqsOfOneQuery returns the Seq of the first summary, and of the next ones that fit into maxContentBytes.
func seqsOfOneQuery(summaries []DeadLetter) (seqs []int64) {
	var size int64
	for _, d := range summaries {
		size += d.contentSize
		if size > maxContentBytes && len(seqs) > 0 {
			break
		}
		seqs = append(seqs, d.Seq)
	}
	return seqs
}

// ReasonCount is the number of a group's dead letters that have one reason.
type ReasonCount struct {
	Topic, Group, Reason string
	Count                int
}

// MaxReasons limits the result of [Table.Reasons].
const MaxReasons = 1000

// Reasons counts dead letters by group and reason. It returns the largest counts, in order.
func (t *Table) Reasons(ctx context.Context, f Filter) (counts []ReasonCount, err error) {
	var c ReasonCount
	var consumer string
	where, args := f.where()
	err = t.store.Query(ctx, t.db.SQL, []any{&consumer, &c.Reason, &c.Count}, func() {
		c.Topic, c.Group, _ = strings.Cut(consumer, "/")
		counts = append(counts, c)
	}, "SELECT consumer, reason, count(*) FROM {table}"+where+" GROUP BY consumer, reason ORDER BY 3 DESC, 1, 2 LIMIT ?", append(args, MaxReasons)...)
	return counts, err
}

// GroupCount is the number of a group's stored messages.
type GroupCount struct {
	Topic, Group string
	Retrying     int64 // they wait for their next attempt, or are in it
	Blocked      int64 // they wait for an earlier message of their key
	Dead         int64
}

// Counts returns the counts of each group that has stored messages, sorted by name.
func (t *Table) Counts(ctx context.Context) (counts []GroupCount, err error) {
	var c GroupCount
	var consumer string
	err = t.store.Query(ctx, t.db.SQL, []any{&consumer, &c.Retrying, &c.Blocked, &c.Dead}, func() {
		c.Topic, c.Group, _ = strings.Cut(consumer, "/")
		counts = append(counts, c)
	}, "SELECT consumer, count(CASE state WHEN "+sqlScheduled+" THEN 1 END), count(CASE state WHEN "+sqlBlocked+" THEN 1 END), count(CASE state WHEN "+sqlDead+" THEN 1 END) "+
		"FROM {table} WHERE consumer > '' GROUP BY consumer ORDER BY consumer")
	return counts, err
}

// Correct replaces the body and headers of the dead letter that has m's ID. It stays a dead letter.
// If there is none, the error is [broker.ErrNotFound].
func (t *Table) Correct(ctx context.Context, topic, group string, m broker.Message) error {
	return t.Amend(ctx, topic, group, m.ID, func(broker.Message) (broker.Message, error) { return m, nil })
}

// Amend is like [Table.Correct], but change derives the new message from the stored one. Concurrent
// calls see each other's changes. change may be called more than once, and its error is returned.
func (t *Table) Amend(ctx context.Context, topic, group, id string, change func(broker.Message) (broker.Message, error)) error {
	marker := markerOf(Consumer(topic, group), id)
	return t.Transact(ctx, func(tx *sql.Tx) error {
		var stored storedMessage
		found, err := t.store.QueryRow(ctx, tx, stored.fields(), "SELECT "+messageColumns+" FROM {table} WHERE marker = ? AND state = "+sqlDead+t.forUpdate(), marker)
		if err != nil {
			return err
		}
		if !found {
			return broker.Errorf(broker.ErrNotFound, nil, "dead letter %q in group %s of %s", id, group, topic)
		}

		m, err := change(stored.message())
		if err != nil {
			return err
		}
		_, err = t.store.Exec(ctx, tx, "UPDATE {table} SET body = ?, headers = ?, token = ? WHERE marker = ?", notNull(m.Body), encodeHeaders(m.Headers), rand.Int64(), marker)
		return err
	})
}

// Retry gives dead letters a new series of attempts, and returns their number, also with an error.
// Each goes ahead of the later messages of its key that still wait. progress, if not nil, gets the
// number so far.
func (t *Table) Retry(ctx context.Context, f Filter, progress func(done int)) (int, error) {
	return t.updateDead(ctx, f, progress, func(*builder) string {
		return "state = CASE WHEN key_hash IS NULL THEN " + sqlScheduled + " ELSE " + sqlBlocked + " END, due = {now}, attempts = 0, starts = 0"
	})
}

// Delete deletes dead letters. Its arguments and results are those of [Table.Retry].
func (t *Table) Delete(ctx context.Context, f Filter, progress func(done int)) (int, error) {
	return t.updateDead(ctx, f, progress, (*builder).finished)
}

// updateDead applies assignments to the dead letters that f selects, oldest first and in short
// transactions. It leaves out the messages that fail after it has begun.
func (t *Table) updateDead(ctx context.Context, f Filter, progress func(int), assignments func(*builder) string) (total int, err error) {
	var began, seq int64
	if _, err := t.store.QueryRow(ctx, t.db.SQL, []any{&began}, "SELECT {now}"); err != nil {
		return 0, err
	}

	where, args := f.where()
	for {
		var r Row
		var rows []*Row
		err := t.store.Query(ctx, t.db.SQL, []any{&seq, markerColumn{&r.marker}, &r.keyHash}, func() { rows = append(rows, new(r)) },
			"SELECT seq, marker, coalesce(key_hash, 0) FROM {table}"+where+" AND due <= ? AND seq > ? ORDER BY seq LIMIT ?", append(args, began, seq, batchSize)...)
		if err != nil || len(rows) == 0 {
			return total, err
		}

		var changed int64 // less than len(rows) if another operator was faster
		b := t.build()
		update := b.statement("UPDATE " + t.by(markerIndex) + " SET " + assignments(b) +
			" WHERE (state = " + sqlDead + " AND due <= " + b.number(began) + ") IS TRUE AND marker " + b.inMarkers(markersOf(rows)))
		update.Changed = &changed
		keys := keysOf(rows)
		restrict, _ := t.indexesOnly()
		err = t.Transact(ctx, func(tx *sql.Tx) error {
			session := t.store.Session(tx)
			if err := session.Run(ctx, append(slices.Concat(restrict, t.keyLocks(keys)), update)...); err != nil {
				return err
			}
			if err := t.releaseHolds(ctx, session, rows); err != nil {
				return err
			}
			return t.scheduleOldest(ctx, session, keys)
		})
		if err != nil {
			return total, err
		}

		total += int(changed)
		if progress != nil {
			progress(total)
		}
	}
}
