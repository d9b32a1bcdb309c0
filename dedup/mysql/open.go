package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"net"
	"net/url"
	"strings"
	"time"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/sqltx"
	"github.com/onceline/onceline/internal/sqlstore"
)

func init() {
	dedup.Register("mysql", open)
	dedup.Register("mariadb", open)
	sqlstore.Register(sqlstore.MySQL, openPool, nil)
}

// open is a [dedup.Opener].
func open(ctx context.Context, url string, o dedup.OpenOptions) (*dedup.DB, error) {
	config, err := ParseURL(url)
	if err != nil {
		return nil, err
	}
	connector, err := driversql.NewConnector(config)
	if err != nil {
		return nil, errURL
	}
	db := sql.OpenDB(connector)
	sqltx.SizePool(db, o.MaxConns)
	s, err := openPool(ctx, db, o)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &dedup.DB{SQLStore: s, SQL: db}, nil
}

// openPool returns the store in db, and migrates it unless o.NoMigrate is set.
func openPool(ctx context.Context, db *sql.DB, o dedup.OpenOptions) (*Store, error) {
	if o.Schema != "" {
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup/mysql: the schema option applies only to PostgreSQL; name the database in the URL's path")
	}
	s, err := New(ctx, db, Options{Window: o.Window, Horizon: o.Horizon, Waive: o.Waive,
		IdleTimeout: o.IdleTimeout, LockTimeout: o.LockTimeout, StatementTimeout: o.StatementTimeout})
	if err == nil && !o.NoMigrate {
		err = s.Migrate(ctx)
	}
	return s, err
}

// errURL replaces the parsers' errors, which may show part of the password.
var errURL = broker.Errorf(broker.ErrInvalid, nil, "dedup/mysql: not the address of a MySQL or MariaDB database: want mysql://USER:PASSWORD@HOST:PORT/DATABASE and the driver's parameters")

// ParseURL returns the driver's configuration for mysql://USER:PASSWORD@HOST:PORT/DATABASE, whose
// parameters are those of the driver's DSN. Unless the URL sets them, timeout is 10 s and
// readTimeout and writeTimeout are 40 s, so that a frozen server doesn't block for ever. A bad
// URL is [broker.ErrInvalid].
func ParseURL(address string) (*driversql.Config, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, errURL
	}
	name := strings.TrimPrefix(u.Path, "/")
	if u.Hostname() == "" || name == "" || strings.Contains(name, "/") {
		return nil, errURL
	}
	// The driver reads parameters only from a DSN, and derives the TLS server name from its host.
	config, err := driversql.ParseDSN("tcp(" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "3306")) + ")/d?" + u.RawQuery)
	if err != nil {
		return nil, errURL
	}
	config.DBName, config.User = name, u.User.Username()
	config.Passwd, _ = u.User.Password()
	config.Timeout = cmp.Or(config.Timeout, 10*time.Second)
	config.ReadTimeout = cmp.Or(config.ReadTimeout, 40*time.Second)
	config.WriteTimeout = cmp.Or(config.WriteTimeout, 40*time.Second)
	config.Logger = &driversql.NopLogger{} // the errors are also returned
	return config, nil
}
