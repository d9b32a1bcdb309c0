package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"math"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/onceline/onceline/internal/sqlstore"
)

// connector supplies the connections of a *sql.DB that the store has opened.
//
// Pipelining needs a wrapper around a connection. But the application expects a *stdlib.Conn from
// sql.Conn.Raw, and sql.Tx.Stmt rules out a second *sql.DB. So with pipelining, connections come
// from a pgx pool below the *sql.DB, and only the store's own checkouts are wrapped. The lower pool
// keeps the connections that the store has used last. The *sql.DB keeps and closes the others as usual.
type connector struct {
	driver.Connector // opens a connection directly
	config           *pgxpool.Config
	db               *sql.DB
	// shared is true if the lower pool is the application's. The *sql.DB then keeps no connection,
	// and the connector never replaces or closes the pool.
	shared bool

	mu    sync.Mutex
	setUp []sqlstore.Statement // nil without pipelining
	pool  *lowerPool           // nil until it is needed
}

// lowerPool is a pgx pool with the limit of the *sql.DB above it.
type lowerPool struct {
	*pgxpool.Pool
	connector driver.Connector
	limit     int
	// transactions is a semaphore for the store's transactions. They must not wait in the *sql.DB,
	// which serves a waiting caller with a connection that is not wrapped.
	transactions chan struct{}
}

// openDB returns a *sql.DB that doesn't pipeline yet, and its connector.
func openDB(config *pgxpool.Config) (*sql.DB, *connector) {
	c := &connector{Connector: stdlib.GetConnector(*config.ConnConfig), config: config}
	c.db = sql.OpenDB(c)
	return c.db, c
}

// startPipelining makes each later transaction of the store begin with the statements setUp.
func (c *connector) startPipelining(setUp []sqlstore.Statement) {
	c.mu.Lock()
	c.setUp = setUp
	c.mu.Unlock()

	if !c.shared { // close the connections that were opened directly
		c.db.SetMaxIdleConns(0)
		c.db.SetMaxIdleConns(c.db.Stats().MaxOpenConnections)
	}
}

// currentPool returns nil without pipelining. If the application has changed the limit of the
// *sql.DB, it replaces the pool.
func (c *connector) currentPool() (*lowerPool, error) {
	limit := cmp.Or(c.db.Stats().MaxOpenConnections, math.MaxInt16)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.setUp == nil:
		return nil, nil
	case c.shared, c.pool != nil && c.pool.limit == limit:
		return c.pool, nil
	}

	config := c.config.Copy()
	config.MaxConns = int32(min(limit, math.MaxInt32))
	config.MinConns = 0
	config.MinIdleConns = 0
	config.AfterRelease = takeKeepOpen
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, err
	}

	if c.pool != nil {
		go c.pool.Close() // it waits for the connections that are in use
	}
	c.pool = &lowerPool{Pool: pool, connector: stdlib.GetPoolConnector(pool), limit: limit, transactions: make(chan struct{}, limit)}
	return c.pool, nil
}

func (p *lowerPool) connect(ctx context.Context) (*stdlib.Conn, error) {
	conn, err := p.connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return conn.(*stdlib.Conn), nil
}

const keepOpenKey = "onceline keep open"

// keepOpen makes the lower pool keep conn after its next release. Any other release means that the
// *sql.DB or the application wants the session to end.
func keepOpen(conn *pgx.Conn) { conn.PgConn().CustomData()[keepOpenKey] = true }

func takeKeepOpen(conn *pgx.Conn) bool {
	data := conn.PgConn().CustomData()
	_, keep := data[keepOpenKey]
	delete(data, keepOpenKey)
	return keep
}

// pipelineKey marks the context with which the store requests a connection. database/sql passes no
// other argument to a connector.
type pipelineKey struct{}

// Connect implements [driver.Connector].
func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	pool, err := c.currentPool()
	if err != nil {
		return nil, err
	}
	if pool == nil {
		return c.Connector.Connect(ctx)
	}

	conn, err := pool.connect(ctx)
	switch {
	case err != nil:
		return nil, err
	case ctx.Value(pipelineKey{}) == nil:
		return conn, nil
	}
	return &pipelinedConn{plainConn: conn, pool: pool, setUp: c.setUp}, nil
}

// checkOut returns a connection for a transaction of the store. The caller must close it, and then
// call release.
func (c *connector) checkOut(ctx context.Context) (conn *sql.Conn, release func(), err error) {
	pool, err := c.currentPool()
	if err != nil {
		return nil, nil, err
	}
	if pool == nil {
		conn, err = c.db.Conn(ctx)
		return conn, func() {}, err
	}

	select {
	case pool.transactions <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	release = func() { <-pool.transactions }
	conn, err = c.wrappedConn(ctx)
	if err != nil {
		release()
	}
	return conn, release, err
}

// wrappedConn returns a connection that is almost always a [pipelinedConn]. The *sql.DB supplies its
// idle connections first, so those move to the lower pool.
func (c *connector) wrappedConn(ctx context.Context) (*sql.Conn, error) {
	ctx = context.WithValue(ctx, pipelineKey{}, true)
	for idle := c.db.Stats().Idle; ; idle-- {
		conn, err := c.db.Conn(ctx)
		if err != nil || idle == 0 {
			return conn, err
		}

		err = conn.Raw(func(raw any) error {
			plain, ok := raw.(*stdlib.Conn)
			if !ok {
				return nil
			}
			keepOpen(plain.Conn())
			return driver.ErrBadConn // makes the *sql.DB release it
		})
		if err == nil {
			return conn, nil
		}
	}
}

// reset closes the idle connections of the lower pool, and the others when they are released.
func (c *connector) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pool != nil {
		c.pool.Reset()
	}
}

// Close is called by [sql.DB.Close]. Like that method, it doesn't wait for connections in use.
func (c *connector) Close() error {
	c.mu.Lock()
	pool := c.pool
	c.mu.Unlock()

	switch {
	case pool == nil, c.shared:
	case c.db.Stats().InUse > 0:
		go pool.Close()
	default:
		pool.Close()
	}
	return nil
}
