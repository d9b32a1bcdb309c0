// Package claimfirst lets an inbox tell a store that a transaction will begin with a call of Claim,
// which inserts markers. The store can then save round trips, for example by sending the
// transaction's settings together with that insert. The hint is a context value, so that it passes
// through a user's wrapper of the store.
package claimfirst

import "context"

type key struct{}

// Promise returns a context for a call of Transact whose function calls Claim before anything else.
// The context must not reach an effect.
func Promise(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Promised reports whether ctx comes from [Promise].
func Promised(ctx context.Context) bool { return ctx.Value(key{}) != nil }

// Withdraw undoes [Promise], for a wrapper of a store that won't call the store's Claim.
func Withdraw(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, nil) }

// OnlyIf returns a context for a promised Claim of one marker without a time. The stores for
// PostgreSQL and MySQL then insert the marker only if the SQL expression condition is true. If it
// is false, the claim is Seen or Held.
func OnlyIf(ctx context.Context, condition string) context.Context {
	return context.WithValue(ctx, key{}, " AND "+condition)
}

// Condition returns the text that [OnlyIf] adds to a WHERE clause, or "".
func Condition(ctx context.Context) string {
	text, _ := ctx.Value(key{}).(string)
	return text
}
