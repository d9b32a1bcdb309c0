package service

import (
	"bytes"
	"context"
	"database/sql"
	"io"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/claimfirst"
	"github.com/onceline/onceline/internal/failed"
	"github.com/onceline/onceline/localstack"
)

func TestHandlerThatNeverReturnsRunsOutOfAttempts(t *testing.T) {
	inVirtualTime(t, func(y *system) {
		y.config.MaxAttempts = 2
		ended := make(chan struct{})
		defer close(ended)
		var last atomic.Int64
		external := func(_ context.Context, _ string, e event) error {
			switch e.ID {
			case "k-hangs":
				<-ended
			case "k-exits":
				runtime.Goexit()
			}
			last.Add(1)
			return nil
		}
		handler := func(ctx context.Context, tx *sql.Tx, e event) error {
			if err := y.apply(ctx, tx, e.ID); err != nil {
				return err
			}
			return external(ctx, "", e)
		}
		s, timeout := y.open(), onceline.Timeout(time.Second)
		orders := onceline.NewTopic[string](s, "orders", onceline.Ordered())
		orders.Handle("billing", handler, timeout)
		orders.Handle("grouped", handler, timeout, onceline.GroupCommit())
		orders.HandleExternal("external", external, timeout)
		y.publish(replica{s, orders, y.run(s)}, "k-hangs", "k-exits", "k-last")
		time.Sleep(time.Minute)
		equal(y.T, "groups that have reached the last event", []int64{last.Load()}, 3)
		equal(y.T, "dead letters", []int{y.count(deadRows)}, 6)
		equal(y.T, "effects", y.applied(""), "k-last", "k-last")
	})
}

func TestRetryThatReconnectsAfterItsDeadlineSpendsNoAttempt(t *testing.T) {
	inVirtualTime(t, func(y *system) {
		y.config.MaxAttempts = 1
		var calls atomic.Int64
		y.publish(y.start(func(context.Context, *sql.Tx, event) error {
			switch calls.Add(1) {
			case 1:
				return broker.Postpone(nil, time.Millisecond)
			case 2:
				time.Sleep(time.Second - 1)
				return dedup.ErrLost
			}
			return nil
		}, onceline.Timeout(time.Second)), "a")
		time.Sleep(5 * time.Second)
		equal(y.T, "effects", y.applied(""), "a")
	})
}

// lossyConn loses the response to the first commit that follows a statement, on any connection.
type lossyConn struct {
	net.Conn
	statement string
	lost      *atomic.Bool
	armed     atomic.Bool
}

func (c *lossyConn) Write(b []byte) (int, error) {
	if strings.Contains(string(b), c.statement) && !c.lost.Swap(true) {
		c.armed.Store(true)
	}
	return c.Conn.Write(b)
}

func (c *lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.armed.Load() && bytes.Contains(b[:n], []byte("COMMIT")) {
		c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func TestCommitWithoutAResponseNeitherDelaysNorHidesARetry(t *testing.T) {
	for step, statement := range map[string]string{"lease": "starts = $3 WHERE", "result": "starts = 0, state ="} {
		t.Run(step, func(t *testing.T) {
			y := newSystem(t, "postgres")
			config, err := pgx.ParseConfig(y.config.Database)
			check(t, err)
			var lost atomic.Bool
			config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
				c, err := new(net.Dialer).DialContext(ctx, network, address)
				return &lossyConn{Conn: c, statement: statement, lost: &lost}, err
			}
			y.config.Database, y.config.DB = "", stdlib.OpenDB(*config)
			t.Cleanup(func() { y.config.DB.Close() })
			y.config.MaxAttempts, y.config.Backoff = 2, broker.FixedBackoff(time.Millisecond)
			y.publish(y.start(func(context.Context, *sql.Tx, event) error { return errRefused }, onceline.Timeout(time.Hour)), "a")
			y.await("the report of the dead letter", func() bool { return lost.Load() && y.reported("is now a dead letter") })
			equal(t, "calls", []int64{y.effects.Load()}, 2)
		})
	}
}

// The planner doesn't know that only one of a key's many rows can be scheduled.
func TestKeyWithALongBacklogCausesNoTableScan(t *testing.T) {
	y, ctx := newSystem(t, "postgres"), t.Context()
	db, err := dedup.Open(ctx, y.config.Database, dedup.OpenOptions{NoMaintenance: true})
	check(t, err)
	defer db.Close()
	table, err := failed.Open(ctx, db, true)
	check(t, err)
	store := func(id string) (scans int) {
		row, ctx := failed.NewRow("orders/billing", broker.Message{ID: id, Key: "k"}), claimfirst.Promise(ctx)
		check(t, db.Transact(ctx, func(tx *sql.Tx) error {
			const query = "SELECT pg_stat_get_xact_numscans('onceline_failed'::regclass) - $1"
			check(t, tx.QueryRow(query, 0).Scan(&scans))
			check(t, table.Claim(ctx, tx, []dedup.Marker{row.Marker()}, make([]dedup.Claim, 1), func(dedup.Marker) *failed.Row { return row }))
			_, err := table.Add(ctx, tx, row, failed.Result{})
			check(t, err)
			return tx.QueryRow(query, scans).Scan(&scans)
		}))
		return scans
	}
	store("first")
	y.exec(`INSERT INTO onceline_failed OVERRIDING USER VALUE SELECT decode(md5(n::text), 'hex'), 0, consumer, CASE n % 2 WHEN 1 THEN key_hash ELSE n END, n % 2,
		due, 0, 0, 0, '', '', '', '', 0, '', '' FROM onceline_failed, generate_series(1, 2000) n`)
	y.exec("ANALYZE onceline_failed")
	equal(t, "scans", []int{store("last")}, 0)
}

func TestEntitiesMaySetTheLeaseWithoutCheckingForAGroup(t *testing.T) {
	onEachBroker(t, []string{"nats"}, func(y *system, _ localstack.Emulator) {
		s := y.open()
		orders := onceline.NewTopic[string](s, "orders", onceline.Entities(func(e *broker.Entity) { e.Lease = time.Minute }))
		orders.Handle("billing", func(ctx context.Context, tx *sql.Tx, e event) error { return y.apply(ctx, tx, e.ID) })
		y.publish(replica{s, orders, y.run(s)}, "a")
		y.awaitRows(1, "effects")
	})
}
