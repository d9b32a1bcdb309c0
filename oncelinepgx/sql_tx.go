package oncelinepgx

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// withSQLTx calls f with a *sql.Tx whose statements run in tx, and leaves tx open. So publishing has
// one implementation, with all its options.
//
// The statements are sent together after f, unless f needs a result before.
func withSQLTx(ctx context.Context, tx pgx.Tx, f func(*sql.Tx) error) error {
	conn := &txConn{ctx: ctx, tx: tx}
	db := sql.OpenDB(conn)
	defer db.Close()

	sqlTx, err := db.Begin()
	if err != nil {
		return fmt.Errorf("oncelinepgx: publish: %w", err)
	}
	defer sqlTx.Rollback()

	if err := f(sqlTx); err != nil {
		return err
	}
	if err := conn.flush(); err != nil {
		return fmt.Errorf("oncelinepgx: publish: %w", err)
	}
	return nil
}

// txConn is a driver for database/sql whose only connection is an open [pgx.Tx].
type txConn struct {
	ctx     context.Context // limits the pending statements
	tx      pgx.Tx
	pending pgx.Batch
}

func (c *txConn) Connect(context.Context) (driver.Conn, error) { return c, nil }
func (c *txConn) Driver() driver.Driver                        { return stdlib.GetDefaultDriver() }
func (c *txConn) Prepare(string) (driver.Stmt, error)          { return nil, errors.ErrUnsupported }
func (c *txConn) CheckNamedValue(*driver.NamedValue) error     { return nil } // pgx converts the arguments

// The application begins and ends the transaction.
func (c *txConn) Begin() (driver.Tx, error) { return c, nil }
func (c *txConn) Commit() error             { return errors.ErrUnsupported }
func (c *txConn) Rollback() error           { return nil }
func (c *txConn) Close() error              { return nil }

func (c *txConn) ExecContext(_ context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result := &pendingResult{conn: c}
	c.pending.Queue(query, valuesOf(args)...).Exec(func(tag pgconn.CommandTag) error {
		result.tag = tag
		return nil
	})
	return result, nil
}

func (c *txConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.flush(); err != nil {
		return nil, err
	}
	rows, err := c.tx.Query(ctx, query, valuesOf(args)...)
	if err != nil {
		return nil, err
	}
	return txRows{rows}, nil
}

// flush sends the pending statements in one round trip.
func (c *txConn) flush() error {
	batch := c.pending
	c.pending = pgx.Batch{}
	if batch.Len() == 0 {
		return nil
	}
	return c.tx.SendBatch(c.ctx, &batch).Close()
}

func valuesOf(args []driver.NamedValue) []any {
	values := make([]any, len(args))
	for i, arg := range args {
		values[i] = arg.Value
	}
	return values
}

// pendingResult is the result of a statement that may not have been sent yet.
type pendingResult struct {
	conn *txConn
	tag  pgconn.CommandTag
}

func (r *pendingResult) LastInsertId() (int64, error) { return 0, errors.ErrUnsupported }

func (r *pendingResult) RowsAffected() (int64, error) {
	err := r.conn.flush()
	return r.tag.RowsAffected(), err
}

// txRows implements [driver.Rows].
type txRows struct{ rows pgx.Rows }

func (r txRows) Columns() (names []string) {
	for _, field := range r.rows.FieldDescriptions() {
		names = append(names, field.Name)
	}
	return names
}

func (r txRows) Next(into []driver.Value) error {
	if !r.rows.Next() {
		if err := r.rows.Err(); err != nil {
			return err
		}
		return io.EOF
	}

	values, err := r.rows.Values()
	for i, value := range values {
		into[i] = value
	}
	return err
}

func (r txRows) Close() error {
	r.rows.Close()
	return r.rows.Err()
}
