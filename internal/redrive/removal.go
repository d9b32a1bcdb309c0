package redrive

import (
	"context"
)

// Removal accompanies the scan of a redrive or a delete. It is passed in the context, so that it
// reaches the adapter through any wrapper.
type Removal struct {
	// DryRun makes a read-only scan return the errors with which a removal would be refused.
	DryRun bool
	// All is true if every message is selected.
	All bool
	// Check may be set by the adapter before it calls Visit. Visit then passes it the intended
	// removals of the batch. After an error, Visit publishes and removes none of those messages.
	Check func(remove []bool) error
}

type removalKey struct{}

// WithRemoval returns a context for the scan of r.
func WithRemoval(ctx context.Context, r *Removal) context.Context {
	return context.WithValue(ctx, removalKey{}, r)
}

// RemovalOf returns the Removal of a scan, or a zero one.
func RemovalOf(ctx context.Context) *Removal {
	if r, ok := ctx.Value(removalKey{}).(*Removal); ok {
		return r
	}
	return new(Removal)
}
