// Package failed implements the table in which package onceline keeps the messages that wait for a
// retry, and the dead letters. docs/design/service.md explains the design.
//
// A row is in one of four states, which the statements write as numbers:
//
//	0 scheduled  It may be taken at its due time. While an attempt runs, that is the end of its lease.
//	1 blocked    It waits for the scheduled row of its key.
//	2 dead       It waits for an operator. The due time is the time of the last failure.
//	3 finished   It has no content, and only suppresses copies. The due time is its expiry.
//
// If a key has scheduled or blocked rows, exactly one of them is scheduled. A transaction locks the
// key before it changes the state of such a row.
package failed

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/sleep"
	"github.com/onceline/onceline/internal/sqlstore"
)

const tableName = "onceline_failed"

const (
	scheduled = iota
	blocked
	dead
)

// ErrNoTable means that the database has no table of failed messages.
var ErrNoTable = errors.New("the table " + tableName + " does not exist, or this user has no permission on it")

// Table is the table of one database. It is safe for concurrent use.
type Table struct {
	db      *dedup.DB
	dialect sqlstore.Dialect
	prefix  string
}

// Open returns the table of db. If it is missing, Open creates it or returns [ErrNoTable]. Several
// processes may create it at once.
func Open(ctx context.Context, db *dedup.DB, create bool) (*Table, error) {
	dialect, prefix, err := sqlstore.Describe(ctx, db.SQLStore)
	if err != nil {
		return nil, err
	}
	t := &Table{db: db, dialect: dialect, prefix: prefix}
	switch exists, err := t.exists(ctx, db.SQL); {
	case err != nil:
		return nil, fmt.Errorf("look up the table %s: %w", tableName, err)
	case exists:
		return t, nil
	case !create:
		return nil, fmt.Errorf("%w; %s", ErrNoTable, t.remedy())
	}
	if err := t.create(ctx); err != nil {
		return nil, fmt.Errorf("create the table %s: %w; %s", tableName, err, t.remedy())
	}
	return t, nil
}

func (t *Table) remedy() string {
	return fmt.Sprintf("apply the SQL of 'onceline schema %s --service', and grant SELECT, INSERT, UPDATE and DELETE on its tables", t.dialect)
}

// Verify checks the permissions that a service needs. It changes nothing.
func (t *Table) Verify(ctx context.Context) error {
	statements := []string{"INSERT INTO {table} (marker) SELECT marker FROM {table} WHERE 1 = 0", "UPDATE {table} SET due = due WHERE 1 = 0", "DELETE FROM {table} WHERE 1 = 0"}
	switch t.dialect {
	case sqlstore.SQLite:
		return nil
	case sqlstore.MySQL: // it requires a value for every column, even if no row is inserted
		statements[0] = "INSERT INTO {table} SELECT * FROM {table} WHERE 1 = 0"
		statements = append(statements, "INSERT INTO {table}_lock SELECT 0 FROM DUAL WHERE 1 = 0 ON DUPLICATE KEY UPDATE slot = slot")
	}
	for _, statement := range statements {
		if _, err := t.exec(ctx, t.db.SQL, statement); err != nil {
			return fmt.Errorf("check the table %s: %w; %s", tableName, err, t.remedy())
		}
	}
	return nil
}

func (t *Table) exists(ctx context.Context, s session) (exists bool, err error) {
	query := map[sqlstore.Dialect]string{
		sqlstore.Postgres: "SELECT to_regclass(?) IS NOT NULL",
		sqlstore.MySQL:    "SELECT count(*) FROM information_schema.tables WHERE table_schema = database() AND table_name = ?",
		sqlstore.SQLite:   "SELECT count(*) FROM sqlite_master WHERE name = ?",
	}[t.dialect]
	_, err = t.queryRow(ctx, s, []any{&exists}, query, t.prefix+tableName)
	return exists, err
}

//go:embed schema
var schemas embed.FS

// Schema returns the script that creates the table. prefix qualifies the table's name.
func Schema(d sqlstore.Dialect, prefix string) string {
	text, _ := schemas.ReadFile("schema/" + string(d) + ".sql") // each dialect has a file
	return strings.NewReplacer("{table}", prefix+tableName, "\r\n", "\n").Replace(string(text))
}

func (t *Table) create(ctx context.Context) error {
	apply := func(s session) error {
		for statement := range strings.SplitSeq(Schema(t.dialect, t.prefix), ";\n\n") {
			if _, err := s.ExecContext(ctx, statement); err != nil {
				return err
			}
		}
		return nil
	}
	if t.dialect == sqlstore.MySQL { // DDL would end a transaction
		return apply(t.db.SQL)
	}
	return t.Transact(ctx, func(tx *sql.Tx) error {
		if err := t.lockKeys(ctx, tx, 1); err != nil { // any fixed key serializes the processes
			return err
		}
		return apply(tx)
	})
}

// conflictTries is the maximum number of attempts at a transaction that conflicts with others.
const conflictTries = 10

// Transact runs f in a transaction of the store, and retries after a deadlock or a lock timeout.
func (t *Table) Transact(ctx context.Context, f func(tx *sql.Tx) error) error {
	for try := 1; ; try++ {
		err := t.db.Transact(ctx, f)
		if err == nil || try == conflictTries || t.db.Fault(err) != dedup.Busy || !sleep.For(ctx, time.Duration(try)*10*time.Millisecond) {
			return err
		}
	}
}

// session is a pool or a transaction.
type session interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// expand translates a statement into the table's dialect. In statement, ? is a parameter, {table}
// is the table, and {now} is the time. A server's own clock is used, so that replicas agree on it.
func (t *Table) expand(statement string) string {
	now := strconv.FormatInt(time.Now().UnixMicro(), 10)
	switch t.dialect {
	case sqlstore.MySQL:
		now = "timestampdiff(MICROSECOND, '1970-01-01', utc_timestamp(6))"
	case sqlstore.Postgres:
		now = "(extract(epoch FROM statement_timestamp()) * 1000000)::bigint"
		parts := strings.Split(statement, "?")
		for i := range len(parts) - 1 {
			parts[i] += "$" + strconv.Itoa(i+1)
		}
		statement = strings.Join(parts, "")
	}
	return strings.ReplaceAll(strings.ReplaceAll(statement, "{now}", now), "{table}", t.prefix+tableName)
}

// exec runs a statement, and reports whether it changed a row.
func (t *Table) exec(ctx context.Context, s session, statement string, args ...any) (changed bool, err error) {
	result, err := s.ExecContext(ctx, t.expand(statement), args...)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n > 0, err
}

// query scans each row of a result into the pointers in into, and then calls visit.
func (t *Table) query(ctx context.Context, s session, into []any, visit func(), query string, args ...any) error {
	rows, err := s.QueryContext(ctx, t.expand(query), args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		visit()
	}
	return rows.Err()
}

// queryRow scans the row of a result that has at most one.
func (t *Table) queryRow(ctx context.Context, s session, into []any, query string, args ...any) (found bool, err error) {
	err = t.query(ctx, s, into, func() { found = true }, query, args...)
	return found, err
}
