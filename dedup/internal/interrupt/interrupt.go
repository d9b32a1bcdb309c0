// Package interrupt lets a store report that a statement's deadline has ended a transaction, even
// if the effect has ignored or replaced the error. The report is found by the transaction, so that
// it passes through a user's wrapper of the store.
package interrupt

import (
	"database/sql"
	"sync"
)

var checks sync.Map // *sql.Tx to func() bool

// Watch makes [Exceeded] call check for tx, until stop is called.
func Watch(tx *sql.Tx, check func() bool) (stop func()) {
	checks.Store(tx, check)
	return func() { checks.Delete(tx) }
}

// Exceeded reports whether a statement's deadline is known to have ended tx.
func Exceeded(tx any) bool {
	key, _ := tx.(*sql.Tx)
	check, ok := checks.Load(key)
	return ok && check.(func() bool)()
}
