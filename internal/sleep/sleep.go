// Package sleep waits no longer than a context lasts.
package sleep

import (
	"context"
	"time"
)

// For waits for d, and reports whether ctx goes on.
func For(ctx context.Context, d time.Duration) bool { return Until(ctx, d, nil) }

// Until is For, cut short by wake.
func Until(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
