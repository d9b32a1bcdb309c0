package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/relayhub"
	"github.com/onceline/onceline/dedup/internal/sqltx"
	"github.com/onceline/onceline/internal/sqlstore"
)

const (
	// leaseText leases the transaction's own rows among the newest ones. A row that a savepoint covers
	// has another xmin, and is left to a turn.
	//
	// It reads nothing above READ COMMITTED, where the snapshot could miss an earlier row, and a read could
	// cause a serialization failure. It also needs a durable commit, as that of a turn's marks is.
	//
	// Two indexes together have all earlier rows of a key. The second lookup also stops at another key's
	// row, so that it doesn't read a lane's backlog.
	leaseText = `UPDATE {outbox} u SET attempts = 1, tried = CASE WHEN @guard::boolean THEN {now} END, due = {now} + @duration::bigint, reason = @reason::text
	WHERE current_setting('transaction_isolation') = 'read committed' AND current_setting('synchronous_commit') NOT IN ('off', 'local')
	AND u.ctid = ANY (ARRAY(
		SELECT o.ctid FROM (SELECT ctid, xmin, seq, topic, lane, hash, due FROM {outbox}
			WHERE seq > (SELECT seq FROM {outbox} ORDER BY seq DESC LIMIT 1) - 48 ORDER BY seq OFFSET 0) o
		WHERE o.xmin = (SELECT (txid_current() % 4294967296)::text::xid) AND o.topic = @topic::text AND o.due IS NULL AND (o.hash = 0
			OR (SELECT 1 FROM {outbox} b WHERE b.topic = o.topic AND b.hash = o.hash AND b.seq < o.seq
				AND (b.state <> ` + sqltx.Waiting + ` OR b.due IS NOT NULL) ORDER BY b.seq LIMIT 1) IS NULL
			AND (SELECT 1 FROM {outbox} b WHERE b.topic = o.topic AND b.lane = o.lane AND b.state = ` + sqltx.Waiting + `
				AND coalesce(b.due, b.attempts) < ` + asideText + ` AND b.seq < o.seq AND (b.hash = o.hash OR NOT b.xmin = o.xmin)
				ORDER BY coalesce(b.due, b.attempts), b.seq LIMIT 1) IS NULL)))
	RETURNING seq, lane::bigint, hash, id, key, meta, body, at`

	// deletedHorizonText selects the next transaction ID, and the age of the oldest one whose deleted rows
	// the server keeps. A session without a user is one of autovacuum, which holds nothing back.
	deletedHorizonText = `SELECT txid_snapshot_xmax(txid_current_snapshot()), coalesce(max(age(x)), 0)::bigint FROM (
		SELECT backend_xmin FROM pg_stat_activity WHERE usesysid IS NOT NULL AND coalesce(datname = current_database(), true)
		UNION ALL SELECT xmin FROM pg_replication_slots) kept (x)`
)

// leaseAtCommit implements [sqlstore.Extension].LeaseAtCommit.
func (s *SQL) leaseAtCommit(tx *sql.Tx, topic string, rows, bytes int, began time.Time) (end func(committed bool) (isTaken bool)) {
	if !s.isPipelined(tx) {
		return nil
	}
	return relayhub.Of(s).LeaseAtCommit(s.openTxOf(tx), topic, relayhub.Added{Rows: rows, Bytes: bytes, Began: began})
}

// LeaseAtCommit adds the lease to the request that commits tx, which is an *openTx.
func (x *sharedOutbox) LeaseAtCommit(tx any, l relayhub.Lease) (result func() ([]dedup.OutboxRow, error)) {
	if facts := x.c.cursor(l.Topic).facts.Load(); facts == nil || !facts.indexed {
		return nil
	}

	var rows []dedup.OutboxRow
	lease := sqlstore.Statement{
		SQL:  x.c.texts().outbox.lease,
		Args: []any{l.Topic, x.c.clock(), l.Guard, l.Duration.Microseconds(), l.Reason},
		Each: func(scan func(...any) error) error {
			r, err := scanOutboxRow(scan)
			rows = append(rows, r)
			return err
		},
	}

	var optional *optionalStatements
	_ = tx.(*openTx).conn.Raw(func(raw any) error {
		if c, ok := raw.(*pipelinedConn); ok && c.tx != nil {
			optional = c.tx.addOptional(lease)
		}
		return nil
	})
	if optional == nil {
		return nil
	}

	return func() ([]dedup.OutboxRow, error) {
		if optional.err != nil {
			return nil, optional.err
		}
		slices.SortFunc(rows, func(a, b dedup.OutboxRow) int { return cmp.Compare(a.Seq, b.Seq) })
		return rows, nil
	}
}

// scanOutboxRow reads the columns seq, lane, hash, id, key, meta, body and at, and then further ones.
func scanOutboxRow(scan func(...any) error, further ...any) (r dedup.OutboxRow, err error) {
	var lane, at int64
	var id, key []byte
	err = scan(append([]any{&r.Seq, &lane, &r.Hash, &id, &key, &r.Meta, &r.Body, &at}, further...)...)
	r.Lane = int(lane)
	r.ID = string(id)
	r.Key = string(key)
	r.Time = time.UnixMicro(at)
	return r, err
}

// ReadHorizon returns the horizon of the store's database.
func (x *sharedOutbox) ReadHorizon(ctx context.Context) (h relayhub.Horizon, err error) {
	var age int64
	err = x.c.queryRow(ctx, deletedHorizonText)(&h.Next, &age)
	h.Oldest = h.Next - age
	return h, err
}
