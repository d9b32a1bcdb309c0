package oncelinepgx

import (
	"cmp"
	"context"
	"database/sql"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/onceline/onceline/internal/sqlstore"
)

var errEndedBySQL = invalidf("oncelinepgx: the handler has ended its transaction with a SQL statement; return nil to commit, or an error to roll back")

// attempt is the state that a handler's transaction shares with its savepoints.
type attempt struct {
	ctx     context.Context // the handler's
	sqlTx   *sql.Tx
	session sqlstore.Session
	loan    sqlstore.Loan
	conn    *pgx.Conn

	mu         sync.Mutex
	results    []func() // closes the rows and batches that may be unread
	savepoints int
	// exposed is true if the handler has the connection or large objects. It can then run a statement
	// at any time, so the events that it publishes must not wait in the session's queue.
	exposed bool
	objects pgx.Tx // supplies the large objects; nil until they are needed
	err     error  // if it is set, the transaction must not commit
}

// use calls f, unless the handler has returned, has been abandoned or has ended the transaction.
func (a *attempt) use(f func() error) error {
	return a.loan.Use(func() error {
		if a.conn.PgConn().TxStatus() == 'I' { // each statement would commit on its own
			return errEndedBySQL
		}
		return f()
	})
}

// keepResult makes end close a result that the handler may leave unread. wasBusy is true if an
// earlier result was still unread when this one was requested.
func (a *attempt) keepResult(wasBusy bool, closeResult func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !wasBusy {
		a.results = nil
	}
	a.results = append(a.results, closeResult)
}

// fail keeps the transaction from committing if err is not nil, whatever the handler returns.
func (a *attempt) fail(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.err = cmp.Or(a.err, err)
}

// end returns the connection to the service. If it returns an error, the transaction must not commit.
func (a *attempt) end() error {
	return a.loan.End(func() error {
		for _, closeResult := range a.results {
			closeResult()
		}
		if a.objects != nil {
			a.fail(a.objects.Commit(a.ctx))
		}
		if a.conn.PgConn().TxStatus() == 'I' {
			return errEndedBySQL
		}
		return a.err
	})
}
