package main

import (
	"context"
	"database/sql"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	service "github.com/onceline/onceline"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/testing/servertest"
)

// pausable is a database of the service "shop", which has run once and has stopped.
type pausable struct {
	*trader
	orders *service.Topic[int]
	s      *service.Service
}

func newPausable(t *testing.T, address, brokerURL string) *pausable {
	p := &pausable{trader: newTrader(t, "shop", "billing", address)}
	var err error
	p.s, err = service.Open(t.Context(), service.Config{Database: address, Broker: brokerURL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.s.Close() })
	p.orders = service.NewTopic[int](p.s, "orders")
	p.orders.Handle("billing", func(context.Context, *sql.Tx, service.Event[int]) error { return nil })

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		if err := p.s.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	awaitCondition(t, "the subscription", func() bool {
		return p.number("SELECT count(*) FROM onceline_brokers WHERE group_name = 'billing' AND broker <> ''") == 1
	})
	return p
}

func (p *pausable) publish(id string) {
	err := p.s.InTx(p.t.Context(), func(tx *sql.Tx) error { return p.orders.Publish(p.t.Context(), tx, service.Event[int]{ID: id}) })
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pausable) expect(code int, text, line string) {
	p.t.Helper()
	expect(p.t, code, text, append(strings.Fields(line), "--database", p.task.Database)...)
}

func (p *pausable) awaitCount(n int, from string) {
	p.t.Helper()
	awaitCondition(p.t, from, func() bool { return p.number("SELECT count(*) FROM "+from) == n })
}

// startRelay runs "onceline relay" until stop is called.
func startRelay(t *testing.T, args ...string) (stop func() (stderr string)) {
	ctx, cancel := context.WithCancel(t.Context())
	output := make(chan string, 1)
	go func() {
		_, stderr, code := onceline(ctx, append([]string{"relay"}, args...)...)
		if code != 0 {
			t.Errorf("relay: exit %d: %s", code, stderr)
		}
		output <- stderr
	}()
	stop = sync.OnceValue(func() string {
		cancel()
		return <-output
	})
	t.Cleanup(func() { stop() })
	return stop
}

func newSQLiteURL(t *testing.T) string { return "sqlite://" + filepath.Join(t.TempDir(), "shop.db") }

func TestPauseAndResumeHaveTheirExitCodes(t *testing.T) {
	t.Parallel()
	nats, _ := startEmulator(t, "nats")
	p := newPausable(t, newSQLiteURL(t), nats)
	for _, name := range []string{"pause", "resume"} {
		for _, flags := range []string{"", "--all", "--sending", "--topic orders", "--group billing", "--sending --all --topic orders",
			"--sending --topic orders --group billing", "--sending --all --topic=", "--sending --topic orders --group="} {
			p.expect(2, "give --topic and --group", name+" "+flags)
		}
		p.expect(2, "its groups are billing", name+" --topic orders --group biling")
		p.expect(2, `the topic "order"`, name+" --sending --topic order")
		p.expect(2, "must not be negative", name+" --sending --all --wait -1s")
		p.expect(2, "--database is empty", name+" --sending --all --database=")
		p.expect(3, "database 1 of 2", name+" --sending --all --database "+filepath.Join(t.TempDir(), "missing.db"))
	}
	p.awaitCount(0, "onceline_pauses")

	for range 2 {
		p.expect(0, "paused group billing of orders; no replica is running", "pause --topic orders --group billing --wait 0s")
		p.expect(0, "paused the sending of orders", "pause --sending --topic orders")
		p.expect(0, "paused the sending of all topics", "pause --sending --all")
	}
	p.expect(1, "still paused by --sending --all", "resume --sending --topic orders")
	p.expect(1, "still paused by --sending --all", "resume --sending --topic orders --force")
	p.expect(0, "paused the sending of orders", "pause --sending --topic orders")
	p.expect(0, "the sending of orders has its own pause", "resume --sending --all")
	p.expect(0, "was not paused", "resume --sending --all")
	p.expect(0, "resumed the sending of orders", "resume --sending --topic orders")
	p.expect(0, "resumed group billing of orders", "resume --topic orders --group billing")
	p.awaitCount(0, "onceline_pauses")
}

func TestPauseStaysIfAKilledReplicaOutlastsTheWait(t *testing.T) {
	t.Parallel()
	nats, _ := startEmulator(t, "nats")
	r := newTrader(t, "shop", "billing", newSQLiteURL(t))
	r.task.Broker = nats
	r.startReplica()
	skipSilence := r.killReplica()

	args := []string{"pause", "--database", r.task.Database, "--topic", "billing.events", "--group", "shop", "--wait", "100ms"}
	expect(t, 1, "the pause is stored, but not confirmed", args...)
	if n := r.number("SELECT count(*) FROM onceline_pauses"); n != 1 {
		t.Fatalf("%d pauses are stored", n)
	}
	skipSilence()
	expect(t, 0, "no replica is running", args...)
}

func TestRelayObeysAPause(t *testing.T) {
	t.Parallel()
	for _, topics := range [][]string{{"--topic", "orders"}, {"--all-topics"}, {"--topic", "orders", "--transactor", "shop"}} {
		t.Run(strings.Join(topics, " "), func(t *testing.T) {
			t.Parallel()
			kafka, _ := startEmulator(t, "kafka")
			p := newPausable(t, newSQLiteURL(t), kafka)
			args := slices.Concat([]string{"--from", p.task.Database, "--to", kafka}, topics)
			stop := startRelay(t, args...)
			p.publish("before")
			p.awaitCount(0, "onceline_outbox")

			p.expect(0, "confirmed it: 1", "pause --sending --all")
			p.publish("during")
			last := p.number("SELECT max(heartbeat) FROM onceline_replicas")
			awaitCondition(t, "a later heartbeat", func() bool { return p.number("SELECT max(heartbeat) FROM onceline_replicas") > last })
			expect(t, 1, "the sending of all topics is paused", slices.Concat([]string{"relay", "--once"}, args)...)

			p.expect(0, "resumed", "resume --sending --all")
			p.awaitCount(0, "onceline_outbox")
			stop()
			p.awaitCount(0, "onceline_replicas")
		})
	}
}

func TestResumeRefusesARelayThatHasTheOldBroker(t *testing.T) {
	t.Parallel()
	old, _ := startEmulator(t, "nats")
	next, _ := startEmulator(t, "nats")
	p := newPausable(t, newSQLiteURL(t), next)
	p.expect(0, "paused", "pause --sending --all")
	startRelay(t, "--from", p.task.Database, "--to", old, "--all-topics")
	p.awaitCount(1, "onceline_replicas")

	p.expect(1, "use different brokers", "resume --sending --all --wait 10ms")
	p.awaitCount(1, "onceline_pauses")
	p.expect(0, "use different brokers", "resume --sending --all --force")
	p.awaitCount(0, "onceline_pauses")
}

func TestResumeWarnsIfItSeesNoGroupOfATopic(t *testing.T) {
	t.Parallel()
	nats, _ := startEmulator(t, "nats")
	r := newTrader(t, "shop", "billing", newSQLiteURL(t))
	r.task.Broker = nats
	r.startReplica()

	flags := []string{"--sending", "--all", "--database", r.task.Database}
	expect(t, 0, "paused", append([]string{"pause"}, flags...)...)
	expect(t, 0, "no group of these topics, so their consumers were not checked: shop.events.", append([]string{"resume", "--wait", "1m"}, flags...)...)
}

func TestPauseClaimsNoSuccessForARelayThatMayOnlyUseTheOutbox(t *testing.T) {
	t.Parallel()
	nats, _ := startEmulator(t, "nats")
	p := newPausable(t, servertest.Postgres(t).URL(), nats)
	p.exec("CREATE ROLE relay LOGIN PASSWORD 'secret'")
	p.exec("GRANT SELECT, INSERT, UPDATE, DELETE ON onceline_outbox TO relay")
	p.exec("GRANT SELECT, INSERT, UPDATE ON onceline_outbox_lane TO relay")
	u, err := url.Parse(p.task.Database)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword("relay", "secret")

	stop := startRelay(t, "--from", u.String(), "--to", nats, "--topic", "orders")
	p.publish("first")
	p.awaitCount(0, "onceline_outbox")
	p.expect(1, "lacks SELECT, INSERT, UPDATE and DELETE", "pause --sending --all --wait 0s")
	p.expect(1, "the broker of a process is unknown", "resume --sending --all")
	p.expect(0, "paused group", "pause --topic orders --group billing")
	expect(t, 2, "lacks a permission", "pause", "--sending", "--all", "--database", u.String())

	if stderr := stop(); strings.Count(stderr, "can't be paused") != 1 {
		t.Errorf("the relay printed: %s", stderr)
	}
	p.expect(0, "no replica is running", "pause --sending --all --wait 0s")
}

func TestPauseRefusesADatabaseWithoutAService(t *testing.T) {
	t.Parallel()
	address := newSQLiteURL(t)
	db, err := dedup.Open(t.Context(), address, dedup.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	expect(t, 2, "a service built on package onceline creates it", "pause", "--sending", "--all", "--database", address)
}
