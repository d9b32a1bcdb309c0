package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/storetest"
	"github.com/onceline/onceline/dedup/mysql"
)

// The server scans a small table instead of using its index, and a scan that locks rows waits for
// the uncommitted rows of other transactions. No statement of the store may do that.
func TestOpenTransactionBlocksNoOtherMessage(t *testing.T) {
	ctx, server := t.Context(), start(t)
	db := newDatabase(t, server, connect(t, server, ""))
	now := time.Now()
	s := open(t, db, mysql.Options{Window: time.Hour, LockTimeout: time.Second, Now: func() time.Time { return now }})
	in := dedup.New(s, "c", dedup.Options{MaxBatch: 500, Attempts: 1})
	call := func(id string) dedup.Call {
		return dedup.Call{Consumer: "c", ID: id, State: dedup.CallDone, First: now, Changed: now, Due: now}
	}
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}

	for _, n := range []int{1, 3, 30, 240} {
		// Another consumer is in the middle of its work, with a row in every table.
		other, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
		check("begin", err)
		defer other.Rollback()
		_, err = in.ClaimTx(ctx, other, dedup.Key{ID: "open"}, dedup.Key{ID: "open", At: now.Add(3 * time.Hour)})
		check("claim", err)
		_, err = s.MovePosition(ctx, other, "c", dedup.Partition{Topic: "t", Name: fmt.Sprint(n, "-open")}, dedup.Start, 1)
		check("position", err)
		_, err = other.ExecContext(ctx, "INSERT INTO onceline_call VALUES (x'00', 'c', '', 2, 1, x'00', 1, 0, ?, 0, NULL, NULL, '')", now.Add(3*time.Hour).UnixMicro())
		check("call", err)

		var keys []dedup.Key
		for i := range n {
			keys = append(keys, dedup.Key{ID: fmt.Sprint(n, "-", i)}, dedup.Key{ID: fmt.Sprint(n, "-", i), At: now})
		}
		// The markers of failed messages are deleted before the commit.
		results, _ := dedup.OnceBatch(ctx, in, append(keys, dedup.Key{ID: fmt.Sprint(n)}), func(k dedup.Key) dedup.Key { return k }, func(_ context.Context, _ *sql.Tx, k dedup.Key) error {
			if k.ID != fmt.Sprint(n) {
				return errors.New("broken")
			}
			return nil
		})
		if r := results[2*n]; r.Outcome != dedup.Applied || in.Stats().Retried > 0 {
			t.Errorf("%d failures: the healthy message is %v: %v", 2*n, r.Outcome, r.Err)
		}
		check("release", s.Transact(ctx, func(tx *sql.Tx) error {
			if _, err := in.ClaimTx(ctx, tx, keys...); err != nil {
				return err
			}
			return in.ReleaseTx(ctx, tx, keys...)
		}))
		_, err = dedup.OnceBatch(ctx, in, keys, func(k dedup.Key) dedup.Key { return k }, func(context.Context, *sql.Tx, dedup.Key) error { return nil })
		check("apply", err)

		_, err = dedup.AppliedFrom(ctx, dedup.NewPosition(s, "c", dedup.Options{MaxBatch: 1, Attempts: 1}), dedup.Partition{Topic: "t", Name: fmt.Sprint(n)}, dedup.Start,
			[]int64{0, 1}, func(offset int64) int64 { return offset }, func(context.Context, *sql.Tx, int64) error { return nil })
		check("move a position", err)
		for i := range min(n, 30) {
			stored, err := s.AddCall(ctx, call(fmt.Sprint(n, "-", i)))
			check("add a call", err)
			_, err = s.ChangeCall(ctx, stored)
			check("change a call", err)
		}

		now = now.Add(2 * time.Hour)
		if expired, err := s.ExpireCalls(ctx, "c", now); err != nil || expired != int64(min(n, 30)) {
			t.Errorf("%d of %d calls expired: %v", expired, min(n, 30), err)
		}
		// The open transaction's plain marker is as old as the others.
		if expired, err := s.Expire(ctx); err != nil || expired != int64(2*n+1) {
			t.Fatalf("%d of %d markers expired: %v", expired, 2*n+1, err)
		}
		check("roll back", other.Rollback())
	}
}

// The driver closes the connection to interrupt a statement, but the server finishes the statement.
func TestInterruptedStatementFailsItsMessage(t *testing.T) {
	server := start(t)
	for _, test := range []func(*testing.T, storetest.Setup[*sql.Tx], func(context.Context, *sql.Tx) error){storetest.StatementDeadline[*sql.Tx], storetest.IgnoredDeadline[*sql.Tx]} {
		db := newDatabase(t, server, connect(t, server, ""))
		test(t, storetest.Setup[*sql.Tx]{
			Driver: open(t, db, mysql.Options{}),
			Effect: effect,
			Ledger: func(ctx context.Context) (map[string]int, error) { return ledger(ctx, db) },
		}, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "DO SLEEP(1)")
			return err
		})
	}
}

func TestFrozenReaderLosesItsMarkers(t *testing.T) {
	server := start(t)
	exec(t, connect(t, server, ""), "CREATE DATABASE frozen")
	storetest.FrozenReader(t, strings.Replace(server.URL(), "/onceline", "/frozen", 1), dedup.OpenOptions{}, "SELECT repeat('x', 100000) FROM onceline_slot LIMIT 2000")
}

// A new message takes eight round trips: the session's settings, begin, a savepoint, the marker, the
// effect, the savepoint's release, commit, and the session's old settings.
func TestOneMessageTakesEightRoundTrips(t *testing.T) {
	server := start(t)
	db := newDatabase(t, server, connect(t, server, ""))
	now := time.Now()
	in := dedup.New(open(t, db, mysql.Options{Now: func() time.Time { return now }}), "c", dedup.Options{})
	db.SetMaxOpenConns(1)
	for round := range 3 { // the first two record the window
		before := statements(t, db)
		outcome, err := in.Once(t.Context(), dedup.Key{ID: fmt.Sprint(round)}, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "DO 1")
			return err
		})
		if n := statements(t, db) - before - 1; outcome != dedup.Applied || round == 2 && n != 8 {
			t.Errorf("%v (%v) in %d round trips", outcome, err, n)
		}
	}
}

// statements returns how many statements the only connection of db has run, including this query.
func statements(t *testing.T, db *sql.DB) (n int) {
	t.Helper()
	if err := db.QueryRow("SHOW SESSION STATUS LIKE 'Questions'").Scan(new(string), &n); err != nil {
		t.Fatal(err)
	}
	return n
}
