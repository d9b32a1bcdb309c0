package failed

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/sleep"
	"github.com/onceline/onceline/internal/sqlstore"
)

// The errors of a restored message that must not run by itself. Their reasons have no IDs.
var (
	errOvertaken  = errors.New("the event was lost and restored, but a later event of its key has already run; a redrive applies it out of order")
	errOrderLost  = errors.New("the event was lost and restored, but the producer no longer keeps it, so its order can't be checked; a redrive may apply it out of order")
	errNotChecked = errors.New("the event was lost and restored, but an operator gave it up before its order was checked; a redrive may apply it out of order")
	errKeyUnknown = errors.New("the event was missing and restored, but the group has the option KeyFrom, so its order can't be checked; a redrive may apply it out of order")
)

// OwnKeyResult returns the result with which [Table.Restore] stores an ordered message of a consumer
// that replaces the keys. The message's row can't block a key that only the consumer knows.
func OwnKeyResult(holdsKey bool) Result {
	return Result{Err: errKeyUnknown, Dead: true, HoldsKey: holdsKey}
}

// OvertakenResult returns the result with which [Table.Restore] stores an ordered message if a later
// message of its key has run in another database.
func OvertakenResult(holdsKey bool) Result {
	return Result{Err: errOvertaken, Dead: true, HoldsKey: holdsKey}
}

// The limits of one [KeyCheck]. A key with more rows is checked alone.
const (
	maxCheckedKeys = 200
	maxCheckedRows = 5000
)

// KeyCheck decides about the unchecked rows of some keys. Its caller reads all messages of these
// keys from the producer, passes them to [KeyCheck.Observe], and then calls [KeyCheck.Finish].
// Several checks of a key may overlap.
type KeyCheck struct {
	// Keys are the ordering keys.
	Keys []string

	t        *Table
	consumer string
	keys     map[int64]*checkedKey
	// rows has the keys' rows from before the producer was read. Only those can be released, because a
	// row that was stored later has not blocked its key during the whole check.
	rows map[dedup.Marker]head
}

// checkedKey is the state of one key in a [KeyCheck].
type checkedKey struct {
	// count is the number of messages that have been observed. A message's rank is its number.
	count int
	ranks map[dedup.Marker]int // of the messages that have a row
	// ignored has the ranks of those of them whose type the consumer ignores.
	ignored map[int]bool
	// pastUnchecked is set once an unchecked message has been observed.
	pastUnchecked bool
	// lastRun is the highest rank of a message that has begun to take effect.
	lastRun int
}

// KeyChecks begins one check after another, until each key that had an unchecked row at the start has
// had one. No query is open while the loop's body runs. An error ends the sequence.
func (t *Table) KeyChecks(ctx context.Context, consumer string) iter.Seq2[*KeyCheck, error] {
	return func(yield func(*KeyCheck, error) bool) {
		names, err := t.uncheckedKeys(ctx, consumer)
		if err != nil {
			yield(nil, err)
			return
		}
		if len(names) == 0 {
			return
		}

		delete(names, 0)
		for rest := slices.Sorted(maps.Keys(names)); len(rest) > 0; {
			rows, covered, err := t.wholeKeys(ctx, rest[:min(len(rest), maxCheckedKeys)])
			if err != nil {
				yield(nil, err)
				return
			}
			rest = rest[covered:]
			if c := t.newKeyCheck(consumer, rows, names); len(c.Keys) > 0 && !yield(c, nil) {
				return
			}
		}
		if err := t.releaseDetached(ctx, consumer); err != nil {
			yield(nil, err)
		}
	}
}

// uncheckedKeys returns the keys that have unchecked rows, by their hashes. Zero stands for the rows
// that are detached from their keys.
func (t *Table) uncheckedKeys(ctx context.Context, consumer string) (map[int64]string, error) {
	var hash int64
	var key []byte
	names := map[int64]string{}
	b := t.build()
	query := "SELECT coalesce(key_hash, 0), ordering_key FROM " + t.by(dueIndex) + " WHERE consumer = " + b.consumer(consumer) + " AND " + sqlUnchecked
	return names, t.read(ctx, b.query(query, []any{&hash, &key}, func() { names[hash] = string(key) }))
}

// newKeyCheck returns a check of the keys that have an unchecked row among rows.
func (t *Table) newKeyCheck(consumer string, rows []head, names map[int64]string) *KeyCheck {
	c := &KeyCheck{t: t, consumer: consumer, keys: map[int64]*checkedKey{}, rows: map[dedup.Marker]head{}}
	for _, h := range rows {
		c.rows[h.marker] = h
		if h.state() == unchecked && c.keys[h.keyHash] == nil {
			c.keys[h.keyHash] = &checkedKey{ranks: map[dedup.Marker]int{}, ignored: map[int]bool{}}
			c.Keys = append(c.Keys, names[h.keyHash])
		}
	}
	return c
}

// releaseDetached releases the unchecked rows that [Table.Unblock] has detached from their keys. The
// consumer has given up its order since they were stored.
func (t *Table) releaseDetached(ctx context.Context, consumer string) error {
	b := t.build()
	update := b.statement("UPDATE " + t.by(dueIndex) + " SET " + sqlReleased + " WHERE consumer = " + b.consumer(consumer) +
		" AND " + sqlUnchecked + " AND (key_hash IS NULL) IS TRUE")
	return t.withKeysLocked(ctx, nil, func(session sqlstore.Session) error { return session.Queue(ctx, update) })
}

// wholeKeys returns all rows of as many of the sorted keys as fit into one check, and the number of
// those keys.
func (t *Table) wholeKeys(ctx context.Context, keys []int64) (rows []head, covered int, err error) {
	collect := func(h head) { rows = append(rows, h) }
	if err := t.read(ctx, t.rowsOfKeys(keys, maxCheckedRows, collect)); err != nil || len(rows) < maxCheckedRows {
		return rows, len(keys), err
	}

	last := rows[len(rows)-1].keyHash
	covered = slices.Index(keys, last)
	rows = slices.DeleteFunc(rows, func(h head) bool { return h.keyHash == last })
	if len(rows) > 0 {
		return rows, covered, nil
	}
	err = t.read(ctx, t.rowsOfKeys([]int64{last}, unlimited, collect))
	return rows, covered + 1, err
}

const unlimited = 1 << 62

// rowsOfKeys returns the statement that passes the rows of keys to visit, one key after another.
func (t *Table) rowsOfKeys(keys []int64, limit int64, visit func(head)) sqlstore.Statement {
	b := t.build()
	return b.heads("SELECT "+headColumns+" FROM "+t.by(keyIndex)+" WHERE key_hash "+b.inNumbers(keys)+" ORDER BY {table}.key_hash LIMIT "+b.number(limit), visit)
}

// Published identifies a message of the producer.
type Published struct {
	ID, Key string
	// Ignored is set if the consumer skips the message. It then has no effect that could be out of order.
	Ignored bool
}

// Observe takes the next messages of the keys, in the order of publishing. Each ID may occur once
// in all calls.
func (c *KeyCheck) Observe(ctx context.Context, messages []Published) error {
	type ranked struct {
		key     *checkedKey
		rank    int
		ignored bool
	}
	var later []dedup.Marker // they follow an unchecked message, and had no row
	places := map[dedup.Marker]ranked{}
	for _, m := range messages {
		key := c.keys[keyHashOf(c.consumer, m.Key)]
		if key == nil {
			continue
		}

		key.count++
		marker := markerOfID(c.consumer, m.ID)
		if h, ok := c.rows[marker]; ok {
			key.ranks[marker] = key.count
			key.ignored[key.count] = m.Ignored
			key.pastUnchecked = key.pastUnchecked || h.state() == unchecked
		} else if key.pastUnchecked {
			later = append(later, marker)
			places[marker] = ranked{key, key.count, m.Ignored}
		}
	}

	// A message that is still absent can't overtake, because it will be stored behind its key.
	found, err := c.t.settledProgressOf(ctx, later)
	for marker, progress := range found {
		if p := places[marker]; progress != Completed {
			p.key.ranks[marker] = p.rank
			p.key.ignored[p.rank] = p.ignored
		} else if !p.ignored {
			p.key.lastRun = max(p.key.lastRun, p.rank)
		}
	}
	return err
}

// Checked counts the unchecked rows that [KeyCheck.Finish] has not released.
type Checked struct {
	DeadLetters int
	// OfOthers is the number of rows that stay unchecked, because another producer has published them.
	OfOthers int
}

// Finish makes each unchecked row a dead letter if a later message of its key has begun to take
// effect. If the consumer ignores the row's type, Finish deletes the row instead. It releases the other
// rows, ahead of the later messages that wait. With holdKey, the dead letters block their keys.
//
// The producer still has all its messages that were published since keptSince. So if it doesn't know
// a row from that period, the row is left to the restore of another producer. An older row that it
// doesn't know becomes a dead letter.
//
// If a later message is in a handler's transaction, Finish waits for its end. The counts are also valid
// with an error.
func (c *KeyCheck) Finish(ctx context.Context, holdKey bool, keptSince time.Time) (counts Checked, err error) {
	counts.OfOthers, err = c.leaveOutOtherProducers(ctx, keptSince)
	if err != nil {
		return counts, err
	}

	for keys := slices.Sorted(maps.Keys(c.keys)); len(keys) > 0; {
		p, err := c.finishKeys(ctx, keys, holdKey)
		if err != nil {
			return counts, err
		}
		counts.DeadLetters += len(p.overtaken) + len(p.orderLost)

		keys = p.postponed
		if len(keys) > 0 && !sleep.For(ctx, heldPause) {
			return counts, context.Cause(ctx)
		}
	}
	return counts, nil
}

// leaveOutOtherProducers removes the rows of other producers from c.rows, and returns their number.
func (c *KeyCheck) leaveOutOtherProducers(ctx context.Context, keptSince time.Time) (n int, err error) {
	var unknown []dedup.Marker
	for marker, h := range c.rows {
		if h.state() == unchecked && c.keys[h.keyHash].ranks[marker] == 0 {
			unknown = append(unknown, marker)
		}
	}

	var marker dedup.Marker
	var published int64
	for part := range slices.Chunk(unknown, maxList) {
		b := c.t.build()
		query := "SELECT marker, published FROM " + c.t.by(markerIndex) + " WHERE marker " + b.inMarkers(part)
		err := c.t.read(ctx, b.query(query, []any{markerColumn{&marker}, &published}, func() {
			if !time.UnixMicro(published).Before(keptSince) {
				delete(c.rows, marker)
				n++
			}
		}))
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// finishKeys plans and applies the changes of some keys, in one transaction.
func (c *KeyCheck) finishKeys(ctx context.Context, keys []int64, holdKey bool) (p checkPlan, err error) {
	t := c.t
	idle := idleTimeoutFor(len(c.rows) * headSize)
	err = t.withKeysLockedFor(ctx, keys, idle, func(session sqlstore.Session) error {
		queues, err := t.lockQueues(ctx, session, keys)
		if err != nil {
			return err
		}

		p = checkPlan{}
		for hash, q := range queues {
			p.addKey(c, hash, q, holdKey)
		}
		if holdKey {
			if err := p.readHeldIDs(ctx, t, session); err != nil {
				return err
			}
		}

		if err := session.Run(ctx, p.statements(t)...); err != nil {
			return err
		}
		isPostponed := func(hash int64) bool { return slices.Contains(p.postponed, hash) }
		return t.scheduleOldest(ctx, session, slices.DeleteFunc(slices.Clone(keys), isPostponed))
	})
	return p, err
}
