package audit

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Dialect is the SQL dialect of a database.
type Dialect string

// The supported SQL dialects.
const (
	Postgres Dialect = "postgres"
	MySQL    Dialect = "mysql" // and MariaDB
	SQLite   Dialect = "sqlite"
)

// Database is a database with tables to audit. An audit uses up to three of its connections at
// a time.
type Database struct {
	DB      *sql.DB
	Dialect Dialect
	// Name is the display name. It must not contain a password.
	Name string
	// Timeout bounds each statement, reading its rows included. Zero means 10 minutes.
	Timeout time.Duration
}

// session is a connection in a read-only transaction, so all of its reads see one snapshot.
type session struct {
	d    *Database
	conn *sql.Conn
	tx   *sql.Tx
	undo string
}

// begin takes a connection from the pool, and starts a read-only transaction on
// it. The caller must call end on the result, which rolls back and releases the
// connection.
func (d *Database) begin(ctx context.Context) (s *session, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout())
	defer cancel()
	conn, err := d.DB.Conn(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.Name, err)
	}
	s = &session{d: d, conn: conn}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", d.Name, errors.Join(err, s.end()))
			s = nil
		}
	}()
	o := sql.TxOptions{ReadOnly: true, Isolation: sql.LevelRepeatableRead}
	var set []string
	switch d.Dialect {
	case Postgres:
		set = []string{fmt.Sprintf("SET LOCAL statement_timeout = %d", d.timeout().Milliseconds()), "SET LOCAL timezone = 'UTC'", "SET LOCAL idle_in_transaction_session_timeout = 0"}
	case MySQL:
		if err = s.prepareMySQL(ctx); err != nil {
			return s, err
		}
	case SQLite:
		// SQLite's transactions always see one snapshot. The pragma makes them read-only.
		o = sql.TxOptions{}
		if _, err = conn.ExecContext(ctx, "PRAGMA query_only = 1"); err != nil {
			return s, err
		}
		s.undo = "PRAGMA query_only = 0"
	}
	// The transaction must outlive the timeout for opening it.
	if s.tx, err = conn.BeginTx(context.WithoutCancel(ctx), &o); err != nil {
		return s, err
	}
	for _, q := range set {
		if _, err = s.tx.ExecContext(ctx, q); err != nil {
			return s, err
		}
	}
	return s, nil
}

// prepareMySQL applies the settings that exist only per session. Times are in UTC, keys are
// sorted by their whole length, and quoting doesn't depend on the server's SQL mode. It also
// sets the statement timeout, which MariaDB and MySQL name differently.
func (s *session) prepareMySQL(ctx context.Context) error {
	var version string
	if err := s.conn.QueryRowContext(ctx, "SELECT version()").Scan(&version); err != nil {
		return err
	}
	bound := fmt.Sprintf("max_execution_time = %d", s.d.timeout().Milliseconds())
	if strings.Contains(version, "MariaDB") {
		bound = fmt.Sprintf("max_statement_time = %.3f", s.d.timeout().Seconds())
	}
	_, err := s.conn.ExecContext(ctx, "SET SESSION time_zone = '+00:00', max_sort_length = 8192, sql_mode = '', "+bound)
	return err
}

func (s *session) end() error {
	var errs []error
	if s.tx != nil {
		if err := s.tx.Rollback(); err != nil && !errors.Is(err, sql.ErrTxDone) {
			errs = append(errs, err)
		}
	}
	if s.undo != "" {
		_, err := s.conn.ExecContext(context.Background(), s.undo)
		errs = append(errs, err)
	}
	if s.d.Dialect == MySQL {
		// Discard the connection, so that other users of the pool don't inherit its settings.
		_ = s.conn.Raw(func(any) error { return errBad })
	}
	if err := s.conn.Close(); err != nil && !errors.Is(err, sql.ErrConnDone) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (d *Database) timeout() time.Duration {
	if d.Timeout <= 0 {
		return 10 * time.Minute
	}
	return d.Timeout
}

// query runs a statement, and calls row for each of its rows.
func (s *session) query(ctx context.Context, q string, row func(scan func(...any) error) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.d.timeout(), fmt.Errorf("the query took more than %v", s.d.timeout()))
	defer cancel()
	rows, err := s.tx.QueryContext(ctx, q)
	if err != nil {
		return s.wrap(ctx, err)
	}
	defer rows.Close()
	for rows.Next() {
		if err := row(rows.Scan); err != nil {
			return s.wrap(ctx, err)
		}
	}
	return s.wrap(ctx, errors.Join(rows.Err(), rows.Close()))
}

// one runs a statement that returns one row.
func (s *session) one(ctx context.Context, q string, into ...any) error {
	n := 0
	err := s.query(ctx, q, func(scan func(...any) error) error { n++; return scan(into...) })
	if err == nil && n != 1 {
		return fmt.Errorf("%s: got %d rows, want one", s.d.Name, n)
	}
	return err
}

func (s *session) wrap(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		err = fmt.Errorf("%w: %w", cause, err)
	}
	return fmt.Errorf("%s: %w", s.d.Name, err)
}
