// Package grace lets a short operation finish after its caller's context has ended.
package grace

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/internal/sleep"
)

// period is how long an extended context outlasts its parent.
const period = 5 * time.Second

// Extend returns a context that ends five seconds after parent, with the same cause. If a
// dead-letter scan is cancelled, it uses this time to remove the messages that it has already
// republished.
func Extend(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, _, cancel := WhileProgressing(parent)
	return ctx, cancel
}

// WhileProgressing is like [Extend], but adds another five seconds for as long as progress was
// called during the last five.
func WhileProgressing(parent context.Context) (_ context.Context, progress func(), _ context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	var progressed atomic.Bool
	stop := context.AfterFunc(parent, func() {
		for progressed.Store(false); sleep.For(ctx, period); {
			if !progressed.Swap(false) {
				cancel(context.Cause(parent))
			}
		}
	})
	return ctx, func() { progressed.Store(true) }, func() {
		stop()
		cancel(nil)
	}
}
