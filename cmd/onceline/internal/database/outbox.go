package database

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/onceline/onceline/bridge"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/audit"
	_ "github.com/onceline/onceline/dedup/mysql"
	_ "github.com/onceline/onceline/dedup/postgres"
	_ "github.com/onceline/onceline/dedup/sqlite"
)

// OutboxEnv is the environment variable for the address of the outbox's
// database. Unlike a flag, it keeps the password out of the process list.
const OutboxEnv = "ONCELINE_OUTBOX"

// Outbox is an open database that contains the outbox tables.
type Outbox struct{ *dedup.DB }

// databaseTimeout limits the check at start-up, so that a database that accepts connections and
// never responds ends the command with an error.
const databaseTimeout = 45 * time.Second

// Check calls VerifyOutbox with a timeout of databaseTimeout.
func (o *Outbox) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	return o.VerifyOutbox(ctx)
}

// Through returns a publisher that adds messages to a topic's outbox, and a
// function that closes the publisher. The publisher writes an inbox marker for
// each message under the name consumer, so it never adds a message twice.
func (o *Outbox) Through(consumer, topic string, wake func()) (broker.Publisher, func(context.Context) error) {
	out := dedup.NewOutbox(o.DB, topic, dedup.OutboxOptions{Wake: wake, Others: true})
	return bridge.Through(dedup.New(o.DB, consumer, dedup.Options{}), out), out.Close
}

// OpenOutbox opens the database at the address from, which is the value of
// --from. The connection pool is sized for the given number of relay workers.
func OpenOutbox(ctx context.Context, from, schema string, migrate bool, workers int) (*Outbox, error) {
	return Open(ctx, "--from", from, schema, migrate, workers, 0)
}

// Open is like OpenOutbox, but flag is the name of the flag that its errors
// refer to. keep is how long markers are kept; zero selects the default.
func Open(ctx context.Context, flag, from, schema string, migrate bool, workers int, keep time.Duration) (*Outbox, error) {
	kind, where, err := Parse(from)
	switch {
	case from == "":
		return nil, fmt.Errorf("no outbox: give %s, or set %s", flag, OutboxEnv)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", flag, err)
	case schema != "" && kind != audit.Postgres:
		return nil, errors.New("--schema applies only to PostgreSQL")
	case kind == audit.SQLite:
		where = "sqlite://" + url.PathEscape(where)
	}
	// Skip the full verification, because a relay's role may have permissions only on the outbox.
	db, err := dedup.Open(ctx, where, dedup.OpenOptions{Schema: schema, Window: keep, MaxConns: workers + 2,
		NoMigrate: !migrate, NoVerify: true, NoMaintenance: true})
	if err != nil {
		return nil, cli.Classify(fmt.Errorf("%s: %w", flag, err))
	}
	return &Outbox{db}, nil
}

// DescribeRelay describes what a relay did.
func DescribeRelay(s dedup.RelayStats) string {
	return fmt.Sprintf("sent %d (%d stored, %d duplicate, %d accepted), %d without answer, %d refused, errors %d",
		s.Sent(), s.Stored, s.Duplicate, s.Accepted, s.Unknown, s.Refused, s.Errors)
}
