package sqlstore

import (
	"context"
	"database/sql"
	"time"

	"github.com/onceline/onceline/dedup"
)

// Extension is the part of a store that only package onceline uses.
type Extension struct {
	Dialect Dialect
	// Prefix is the SQL that qualifies the names of the store's tables.
	Prefix string
	// DatabaseName is the name of the tables' database as a SQL value. It is only set for MySQL.
	DatabaseName string
	// EncodeProse returns a text for people, such as an error's, with escapes in place of the characters
	// that the database's encoding may lack.
	EncodeProse func(string) string
	// IsDenied reports whether a statement has failed for lack of a permission on a table, and
	// IsMissing whether its table doesn't exist. MySQL denies a missing table too, if the user would
	// have no permission on it.
	IsDenied, IsMissing func(error) bool
	// Provisioning returns the scripts that create the store's tables unless the user sees them all, and the
	// statements that grant all their permissions to the quoted user. It is nil for SQLite.
	Provisioning func(ctx context.Context, user string) (scripts, grants []string)
	// IdleTimeout is the store's limit on the time between two statements of a transaction. It is not
	// positive if the store leaves that setting alone.
	IdleTimeout time.Duration
	// TransactOwn is like Transact of [dedup.Driver], with another idle timeout and fewer round trips.
	// f must run no statement of the application, and must stop at the first error. It is nil unless
	// the store sets its timeouts for the whole session, as that of MySQL does.
	TransactOwn func(ctx context.Context, idle time.Duration, f func(*sql.Tx) error) error
	// Session returns the session of one of the store's transactions.
	Session func(tx *sql.Tx) Session
	// Pipelined reports whether several statements of a transaction's session share a round trip.
	Pipelined func(tx *sql.Tx) bool
	// ClaimIf claims one marker without a time, in one of the store's transactions. It inserts the
	// marker only if the condition is true. Otherwise the claim is Seen or Held. It is nil for
	// SQLite, which has no round trips to save.
	ClaimIf func(ctx context.Context, tx *sql.Tx, m dedup.Marker, c Condition) (dedup.Claim, error)
	// Discard closes a connection to a server that can't write, so that it is not used again. It is
	// nil for SQLite.
	Discard func(conn *sql.Conn)
	// StartPipelining makes the store's transactions pipelined from now on. It is nil
	// unless the store has opened a PostgreSQL pool itself, or package oncelinepgx has.
	StartPipelining func()
	// ShareChecks sets the number of replicas, including this one, that check the outbox for the same
	// topics. It is nil for SQLite, whose checks cost no round trip.
	ShareChecks func(replicas int)
	// LeaseAtCommit offers the rows that tx has added to a topic, with bodies of the given total size, to
	// the topic's relay, which may send them directly after the commit. It must follow the last statement
	// of tx. Unless it returns nil, the caller must call end after the transaction. If end returns true,
	// the relay needs no wake-up. It is nil except for PostgreSQL.
	LeaseAtCommit func(tx *sql.Tx, topic string, rows, bytes int, began time.Time) (end func(committed bool) (isTaken bool))
	// OwnsDB is true if package oncelinepgx has opened the *sql.DB for this store. The service closes
	// it, although it was passed as Config.DB.
	OwnsDB bool
	// Lend lends the *pgx.Conn of one of the store's transactions. The transaction can't commit until
	// the loan has ended. It is nil unless the pool's driver is pgx.
	Lend func(ctx context.Context, tx *sql.Tx) (Loan, error)
}

// Loan is the right to use the driver's connection of a transaction. It is safe for concurrent use.
type Loan interface {
	// Conn returns the *pgx.Conn. Before each use of it, call Run of the transaction's [Session]
	// without statements, which sends the queued ones.
	Conn() any
	// Use calls f. If the loan has ended or been revoked, it returns pgx.ErrTxClosed instead.
	Use(f func() error) error
	// End calls last as the final use, unless the loan has been revoked. If a call of Use is still
	// running, it closes the connection instead, and returns an error. It must be called once.
	End(last func() error) error
}

// Condition is a SQL expression that is part of a marker's INSERT.
type Condition struct {
	SQL string
	// The other fields are only for a pipelined session. The parameters of Args begin with $3.
	// Before and After surround the INSERT in its request.
	Args          []any
	Before, After []Statement
}

// Statement is one SQL statement in the database's dialect.
type Statement struct {
	SQL  string
	Args []any
	// Each, if not nil, is called for each row of the result.
	Each func(scan func(into ...any) error) error
	// Changed, if not nil, gets the number of changed rows.
	Changed *int64
}

// Session runs statements in a transaction, in their order.
type Session interface {
	// Run returns after the statements have run, or at the first error.
	Run(ctx context.Context, statements ...Statement) error
	// Queue is like Run, but a pipelined session sends the statements with the transaction's next
	// request or its commit. Their results arrive then, and so does their error, which fails the
	// transaction.
	Queue(ctx context.Context, statements ...Statement) error
}

// Querier is a pool, a connection or a transaction.
type Querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Plain is a [Session] that takes a round trip for each statement.
type Plain struct{ Querier }

// PlainExtension returns the extension of a store that never pipelines.
func PlainExtension() Extension {
	return Extension{
		EncodeProse: func(text string) string { return text },
		Session:     func(tx *sql.Tx) Session { return Plain{tx} },
		Pipelined:   func(*sql.Tx) bool { return false },
	}
}

// Queue implements [Session].
func (p Plain) Queue(ctx context.Context, statements ...Statement) error {
	return p.Run(ctx, statements...)
}

// Run implements [Session].
func (p Plain) Run(ctx context.Context, statements ...Statement) error {
	for _, s := range statements {
		run := p.exec
		if s.Each != nil {
			run = p.query
		}
		if err := run(ctx, s); err != nil {
			return PoolerHint(err)
		}
	}
	return nil
}

func (p Plain) exec(ctx context.Context, s Statement) error {
	result, err := p.ExecContext(ctx, s.SQL, s.Args...)
	if err != nil || s.Changed == nil {
		return err
	}
	*s.Changed, err = result.RowsAffected()
	return err
}

func (p Plain) query(ctx context.Context, s Statement) error {
	rows, err := p.QueryContext(ctx, s.SQL, s.Args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := s.Each(rows.Scan); err != nil {
			return err
		}
	}
	return rows.Err()
}
