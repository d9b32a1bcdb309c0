package service

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/testing/servertest"
)

const (
	leaseAtCommitText = "SET attempts = 1"
	leasedAtCommit    = "onceline_outbox WHERE reason LIKE 'its writer is sending it%'"
)

// interceptedConn is a broker connection that passes each Publish to a function.
type interceptedConn struct {
	broker.Conn
	publish func(ctx context.Context, to broker.Publisher, msgs []broker.Message) ([]broker.Receipt, error)
}

func (c interceptedConn) OpenPublisher(ctx context.Context, topic string, options ...broker.PublisherOption) (broker.Publisher, error) {
	p, err := c.Conn.OpenPublisher(ctx, topic, options...)
	return interceptedPublisher{p, c}, err
}

type interceptedPublisher struct {
	broker.Publisher
	conn interceptedConn
}

func (p interceptedPublisher) Publish(ctx context.Context, msgs ...broker.Message) ([]broker.Receipt, error) {
	return p.conn.publish(ctx, p.Publisher, msgs)
}

// leaseRig runs replicas on PostgreSQL in virtual time, and records their calls of Publish.
type leaseRig struct {
	*system
	// sent has the ID of each message, followed by " leased" if its commit has leased it.
	sent journal
	// release ends the Publish of a message whose ID has the suffix "slow". A message with the value
	// "refused" is refused.
	release chan struct{}
}

// withLeaseRig runs a test on y's database. The server's clock runs in real time, so a trigger adds an
// hour to each lease. A busy machine then can't end one.
func (y *system) withLeaseRig(test func(l *leaseRig)) {
	check(y.T, y.open().Close())
	y.exec(`CREATE FUNCTION stretch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.due := NEW.due + 3600000000; RETURN NEW; END';
		CREATE TRIGGER stretch BEFORE UPDATE ON onceline_outbox FOR EACH ROW WHEN (NEW.reason LIKE 'its writer is%' AND NEW.due > 1) EXECUTE FUNCTION stretch()`)
	var database string
	check(y.T, y.db.QueryRow("SELECT current_database()").Scan(&database))
	direct := y.urlOfDatabase(database)

	y.withStillClock(func(y *system) {
		y.db = y.openPool(direct)
		l := &leaseRig{system: y, release: make(chan struct{})}
		y.config.Dial = func(context.Context, string) (broker.Conn, error) {
			return interceptedConn{y.broker.Conn(), l.intercept}, nil
		}
		test(l)
	})
}

func (y *system) urlOfDatabase(name string) string {
	u, err := url.Parse(y.server.URL())
	check(y.T, err)
	u.Path = name
	return u.String()
}

func (l *leaseRig) intercept(ctx context.Context, to broker.Publisher, msgs []broker.Message) ([]broker.Receipt, error) {
	for _, m := range msgs {
		var suffix string
		if err := l.db.QueryRow("SELECT repeat(' leased', count(*)::int) FROM "+leasedAtCommit+" AND id = $1", []byte(m.ID)).Scan(&suffix); err != nil {
			l.Error(err)
		}
		l.sent.add(m.ID + suffix)
	}
	switch {
	case string(msgs[0].Body) == `"refused"`:
		err := broker.Errorf(broker.ErrTooLarge, nil, "the test refuses it")
		return []broker.Receipt{{Verdict: broker.Refused, Err: err}}, err
	case strings.HasSuffix(msgs[0].ID, "slow"):
		select {
		case <-l.release:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return to.Publish(ctx, msgs...)
}

// start returns a replica whose commits have begun to lease their events.
func (l *leaseRig) start(options ...onceline.TopicOption) replica {
	s := l.open()
	orders := onceline.NewTopic[string](s, "orders", options...)
	r := replica{s, orders, l.run(s)}
	l.await("a leased event", func() bool {
		id := fmt.Sprint("warm", names.Add(1))
		l.publish(r, id)
		time.Sleep(time.Millisecond)
		return slices.Contains(l.sent.all(), id+" leased")
	})
	l.awaitRows(0, "onceline_outbox")
	l.takeSent()
	return r
}

func (l *leaseRig) takeSent() []string {
	l.sent.mu.Lock()
	defer l.sent.mu.Unlock()
	sent := l.sent.entries
	l.sent.entries = nil
	return sent
}

// wantSent checks the messages that were published since the last call, until d from now.
func (l *leaseRig) wantSent(d time.Duration, want ...string) {
	l.Helper()
	time.Sleep(d)
	equal(l.T, "sent", l.takeSent(), want...)
}

func TestLeasedEventTakesNoTurn(t *testing.T) {
	y := newSystem(t, "postgres")
	wire := y.tap()
	y.withLeaseRig(func(l *leaseRig) {
		r := l.start(onceline.Keep(time.Hour))
		wire.clear()
		for _, id := range numbered("k-", 10) {
			check(l.T, r.InTx(l.Context(), func(tx *sql.Tx) error {
				return errors.Join(insertEffect(l.Context(), tx, event{}), r.orders.Publish(l.Context(), tx, event{ID: id, Key: "k"}))
			}))
			l.wantSent(time.Millisecond, id+" leased")
		}
		wire.wantRoundTrips(l.T, leaseAtCommitText, 2)
		wire.wantRoundTrips(l.T, `DELETE FROM "public".onceline_outbox WHERE (topic`, 1)
		equal(l.T, "turns", wire.roundTrips("pg_try_advisory_xact_lock("))
		equal(l.T, "rows and copies", []int{l.count("onceline_outbox"), l.count("onceline_kept WHERE ordering_key = 'k'")}, 0, 10)
	})
}

func TestCommitLeasesOnlyEventsThatItCommitsAndThatAreDue(t *testing.T) {
	y := newSystem(t, "postgres")
	y.exec("CREATE TABLE once (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
	y.withLeaseRig(func(l *leaseRig) {
		r := l.start()
		// run runs steps in a transaction. A step is a statement, or the ID of an event.
		run := func(steps ...string) error {
			return r.InTx(l.Context(), func(tx *sql.Tx) error {
				for _, step := range steps {
					if strings.Contains(step, " ") {
						_, _ = tx.Exec(step)
					} else if err := r.orders.Publish(l.Context(), tx, event{ID: step, Key: "k"}); err != nil {
						return err
					}
				}
				return nil
			})
		}
		for _, failure := range []string{"INSERT INTO once VALUES (1), (1)", "SELECT 1/0", "ROLLBACK WORK"} {
			if err := run("failed", failure); err == nil || errors.Is(err, dedup.ErrCommitUnknown) {
				l.Errorf("after %s: %v", failure, err)
			}
			l.wantSent(time.Millisecond)
		}
		check(l.T, run("first", "SAVEPOINT s", "undone", "ROLLBACK TO s"))
		l.wantSent(time.Millisecond, "first")
		check(l.T, run("early", "SELECT 1"))
		l.wantSent(time.Millisecond, "early leased")
		check(l.T, run("one", "two"))
		l.wantSent(time.Millisecond, "one leased", "two")

		check(l.T, r.InTx(l.Context(), func(tx *sql.Tx) error {
			return r.orders.Publish(l.Context(), tx, event{ID: "delayed", Key: "k", NotBefore: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)}, event{ID: "due", Key: "k"})
		}))
		l.wantSent(time.Millisecond, "due leased")
		equal(l.T, "rows", []int{l.count("onceline_outbox")}, 1)
	})
}

func TestLeaseNeverFailsATransaction(t *testing.T) {
	for _, mode := range []string{"cache_statement", "exec", "describe_exec"} {
		t.Run(mode, func(t *testing.T) {
			if mode != "cache_statement" {
				servertest.SkipUnlessAllEmulators(t)
			}
			y := newSystem(t, "postgres")
			y.config.Database += "&default_query_exec_mode=" + mode
			y.withLeaseRig(testLeaseNeverFailsATransaction)
		})
	}
}

func TestLeaseNeverFailsATransactionBehindPgBouncer(t *testing.T) {
	pooler, server := servertest.PgBouncer(t)
	for _, mode := range []string{"exec", "cache_describe"} {
		t.Run(mode, func(t *testing.T) {
			newProxiedSystem(t, pooler.URL()+"&default_query_exec_mode="+mode, server).withLeaseRig(testLeaseNeverFailsATransaction)
		})
	}
}

func TestLeaseNeverFailsATransactionBehindPgpool(t *testing.T) {
	proxyURL, primary := servertest.Pgpool(t)
	newProxiedSystem(t, proxyURL, primary).withLeaseRig(testLeaseNeverFailsATransaction)
}

func testLeaseNeverFailsATransaction(l *leaseRig) {
	l.exec(strings.ReplaceAll(`CREATE ROLE writer{n}; CREATE ROLE stranger{n}; CREATE ROLE tenant{n};
		REVOKE ALL ON SCHEMA public FROM PUBLIC; GRANT USAGE ON SCHEMA public TO writer{n}, tenant{n};
		GRANT INSERT ON onceline_outbox TO writer{n}; GRANT ALL ON onceline_outbox TO tenant{n};
		ALTER TABLE onceline_outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON onceline_outbox USING (true);
		CREATE FUNCTION become(name text) RETURNS text LANGUAGE sql AS 'SELECT set_config(''role'', name || ''{n}'', true)';
		CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
			PERFORM pg_cancel_backend(pg_backend_pid()), pg_sleep(100); RETURN NEW; END';
		CREATE TRIGGER stall BEFORE UPDATE ON onceline_outbox FOR EACH ROW WHEN (NEW.id = 'cancelled') EXECUTE FUNCTION stall();
		CREATE FUNCTION check_settings() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
			ASSERT current_setting(''row_security'') = ''on'' AND current_setting(''enable_seqscan'') = ''on''; RETURN NEW; END';
		CREATE CONSTRAINT TRIGGER check_settings AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION check_settings()`,
		"{n}", fmt.Sprint(names.Add(1))))

	l.config.Store.MaxConns = 1 // the session knows the lease's statements, unless an error has removed them
	for _, c := range []struct{ before, after, want string }{
		{before: "SELECT become('writer')", want: "insert-only"},
		{after: "SELECT become('stranger')", want: "no-schema"},
		{before: "SELECT become('tenant')", want: "row-security"},
		{after: "SET TRANSACTION READ ONLY", want: "read-only"},
		{want: "cancelled"}, // the error of statement_timeout
		{before: "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", want: "serializable"},
		{before: "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", want: "repeatable"},
		{before: "SET LOCAL synchronous_commit = off", want: "not-durable"},
		{after: "SET LOCAL search_path = ''", want: "no-path leased"},
		{before: "SET LOCAL bytea_output = escape", want: "escaped leased"},
		{before: "INSERT INTO effects VALUES (0, 'trigger')", want: "deferred leased"},
	} {
		r := l.start()
		id, _, _ := strings.Cut(c.want, " ")
		exec := func(tx *sql.Tx, statement string) (err error) {
			if statement != "" {
				_, err = tx.Exec(statement)
			}
			return err
		}
		err := r.InTx(l.Context(), func(tx *sql.Tx) error {
			return errors.Join(exec(tx, c.before), r.orders.Publish(l.Context(), tx, event{ID: id, Key: "k"}), exec(tx, c.after))
		})
		if err != nil {
			l.Errorf("%s: %v", id, err)
		}
		l.wantSent(time.Millisecond, c.want)
		check(l.T, r.Close())
	}
	equal(l.T, "errors of the relay", []bool{l.reported("relay of")}, false)
}

func TestKeyKeepsItsOrderAcrossLeasesAndTurns(t *testing.T) {
	newSystem(t, "postgres").withLeaseRig(func(l *leaseRig) {
		a := l.start()
		b := l.start()

		// The key's first row waits for a check.
		l.publishInOwnTx(a, event{ID: "fresh-1", Key: "fresh"})
		l.publish(b, "fresh-2")
		l.wantSent(time.Millisecond, "fresh-1", "fresh-2")

		// The key's first row is in flight in the same replica, and then in another one.
		for _, next := range []replica{a, b} {
			l.publish(a, "k-slow")
			l.wantSent(time.Millisecond, "k-slow leased")
			l.publish(next, "k-next", "other-1")
			l.wantSent(100*time.Millisecond, "other-1 leased")
			l.release <- struct{}{}
			l.wantSent(26*time.Millisecond, "k-next")
		}

		// The key's first row is parked.
		check(l.T, a.InTx(l.Context(), func(tx *sql.Tx) error {
			return a.orders.Publish(l.Context(), tx, event{ID: "p-1", Key: "p", Value: "refused"})
		}))
		l.wantSent(time.Millisecond, "p-1 leased")
		l.publish(b, "p-2")
		l.wantSent(time.Second)
		equal(l.T, "parked rows", []int{l.count("onceline_outbox WHERE state = 2 AND attempts = 1")}, 1)
	})
}

func TestSlowBrokerGetsOneCopyOfALeasedEvent(t *testing.T) {
	newSystem(t, "postgres").withLeaseRig(func(l *leaseRig) {
		r := l.start()
		l.publish(r, "k-slow")
		l.wantSent(time.Millisecond, "k-slow leased")
		const extended = leasedAtCommit + " AND due - tried - 3600000000 >= 14000000"
		equal(l.T, "extended leases", []int{l.count(extended)}, 0)

		store, err := dedup.Open(l.Context(), l.config.Database, dedup.OpenOptions{NoMaintenance: true})
		check(l.T, err)
		defer store.Close()
		backlog, err := store.OutboxBacklog(l.Context(), "orders")
		check(l.T, err)
		equal(l.T, "waiting and retried rows", []int64{backlog.Waiting, backlog.Retried}, 1, 0)

		l.wantSent(time.Second)
		equal(l.T, "extended leases", []int{l.count(extended)}, 1)
		l.publish(r, "other-1") // a turn finds out whether the broker is down
		l.wantSent(5*time.Second, "other-1")
		l.release <- struct{}{}
		l.wantSent(time.Second)
		equal(l.T, "rows", []int{l.count("onceline_outbox")}, 0)
		equal(l.T, "errors of the relay", []bool{l.reported("relay of")}, false)
	})
}

func TestPauseAndStopWaitForALeasedEvent(t *testing.T) {
	newSystem(t, "postgres").withLeaseRig(func(l *leaseRig) {
		r := l.start()
		waitsForPublish := func(id string, f func()) {
			l.publish(r, id)
			var returned atomic.Bool
			var call sync.WaitGroup
			call.Go(func() { f(); returned.Store(true) })
			l.wantSent(3*time.Second, id+" leased")
			equal(l.T, "returned during the Publish", []bool{returned.Load()}, false)
			l.release <- struct{}{}
			call.Wait()
			equal(l.T, "rows", []int{l.count("onceline_outbox")}, 0)
		}

		waitsForPublish("a-slow", func() { l.pause(r.Service, ordersPause) })
		l.publish(r, "paused")
		l.wantSent(time.Second)
		equal(l.T, "rows without an attempt", []int{l.count("onceline_outbox WHERE attempts = 0")}, 1)
		l.resume(r.Service, ordersPause)
		l.awaitRows(0, "onceline_outbox")
		l.wantSent(0, "paused")

		waitsForPublish("b-slow", r.stop)
	})
}

// A retry after a crash waits for the lease, and must still be within the window.
func TestShortWindowLeavesEventsToTurns(t *testing.T) {
	newSystem(t, "postgres").withLeaseRig(func(l *leaseRig) {
		s := l.open()
		orders := onceline.NewTopic[string](s, "orders", onceline.Entities(func(e *broker.Entity) { e.Window = 10 * time.Second }))
		ids := numbered("e", 6)
		l.relayOneByOne(replica{s, orders, l.run(s)}, ids...)
		l.wantSent(0, ids...)
	})
}

func TestLongTransactionLeavesEventsToTurns(t *testing.T) {
	newSystem(t, "postgres").withLeaseRig(func(l *leaseRig) {
		long, err := l.db.BeginTx(l.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		check(l.T, err)
		defer long.Rollback()
		_, err = long.Exec("SELECT 1")
		check(l.T, err)
		l.exec("DO 'BEGIN FOR i IN 1..2100 LOOP BEGIN INSERT INTO effects VALUES (i); EXCEPTION WHEN OTHERS THEN END; END LOOP; END'")

		s := l.open()
		ids := numbered("e", 6)
		l.relayOneByOne(replica{s, onceline.NewTopic[string](s, "orders"), l.run(s)}, ids...)
		l.wantSent(0, ids...)
	})
}

// Three replicas publish under the lock of each key's row, on both paths. Some calls of Publish fail,
// before or after the broker has stored their messages.
func TestConcurrentLeasesAndTurnsKeepEachKeysOrder(t *testing.T) {
	const keys, perWriter = 5, 25
	y := newSystem(t, "postgres")
	y.exec(fmt.Sprintf("CREATE TABLE accounts AS SELECT generate_series(0, %d) AS id, 0 AS version", keys-1))
	var calls atomic.Int64
	y.config.Dial = func(context.Context, string) (broker.Conn, error) {
		return interceptedConn{y.broker.Conn(), func(ctx context.Context, to broker.Publisher, msgs []broker.Message) ([]broker.Receipt, error) {
			n := calls.Add(1)
			time.Sleep(time.Duration(n%4) * 2 * time.Millisecond)
			if n%29 == 0 {
				return nil, broker.ErrUnknownOutcome
			}
			receipts, err := to.Publish(ctx, msgs...)
			if n%31 == 0 {
				return nil, broker.ErrUnknownOutcome
			}
			return receipts, err
		}}, nil
	}

	var writers sync.WaitGroup
	for w, r := range []replica{y.start(succeed), y.start(succeed), y.start(succeed)} {
		writers.Go(func() {
			for i := range perWriter {
				key := (w + i*i + i/3) % keys
				write := func(tx *sql.Tx) error {
					var version int
					err := tx.QueryRow("UPDATE accounts SET version = version + 1 WHERE id = $1 RETURNING version - 1", key).Scan(&version)
					if i%5 == 4 { // a turn sends the event
						_, _ = tx.Exec("SAVEPOINT s")
					}
					return errors.Join(err, r.orders.Publish(t.Context(), tx, event{ID: fmt.Sprintf("k%d-%d", key, version), Key: fmt.Sprint(key)}))
				}
				if err := r.InTx(t.Context(), write); err != nil {
					t.Error(err)
				}
				time.Sleep(15 * time.Millisecond)
			}
		})
	}
	writers.Wait()

	y.awaitRows(3*perWriter, "effects")
	for _, prefix := range numbered("k", keys) {
		applied := y.applied(prefix)
		equal(t, "effects", applied, numbered(prefix+"-", len(applied))...)
	}
}
