// Package pgxhook gives package oncelinepgx access to unexported parts of the packages onceline and
// dedup/postgres. Those packages set the variables in init.
package pgxhook

import (
	"database/sql"

	"github.com/onceline/onceline/internal/sqlstore"
)

// Package onceline sets these functions. topic is an *onceline.Topic of any type.
var (
	// StoreOf returns the store of the topic's service.
	StoreOf func(topic any) sqlstore.Extension
	// RefuseGroup makes Run return err as the reason why a group of the topic is invalid.
	RefuseGroup func(topic any, group string, err error)
)

// OpenDB returns a *sql.DB that takes its connections from pool, which is a *pgxpool.Pool. If
// maxConns is positive, it takes no more than that. The first store that is opened in the *sql.DB
// owns it. Closing it leaves the pool open. Package dedup/postgres sets the function.
var OpenDB func(pool any, maxConns int) *sql.DB
