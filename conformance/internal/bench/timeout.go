package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onceline/onceline/broker"
)

// timeoutError means that a probe waited in vain.
type timeoutError struct{ error }

func (*timeoutError) Timeout() bool { return true }

// Timeoutf returns an error for which [IsTimeout] is true.
func Timeoutf(format string, args ...any) error { return &timeoutError{fmt.Errorf(format, args...)} }

// IsTimeout reports whether err means that a deadline or a lease has passed. A busy machine can
// cause such an error.
func IsTimeout(err error) bool {
	timed, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err)
	return ok && timed.Timeout() || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, broker.ErrLeaseLost)
}

// maxOverrun is how long a call may block after its context has ended, before it counts as having
// ignored that context.
const maxOverrun = 2 * time.Second

// watchOverrun records whether the named call ignores ctx. Call returned when that call returns.
func (b *Bench) watchOverrun(ctx context.Context, call string) (returned func()) {
	ended := make(chan time.Time, 1)
	stop := context.AfterFunc(ctx, func() { ended <- time.Now() })
	return func() {
		now := time.Now()
		// Waiting for the goroutine would put a pause between two calls on a busy machine. If it
		// hasn't run yet, there is no overrun to measure.
		if stop() || len(ended) == 0 {
			return
		}
		if overrun := now.Sub(<-ended); overrun >= maxOverrun {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.overrun = fmt.Sprintf("%s ignored its context, and returned %s after that had ended", call, overrun.Round(time.Millisecond))
		}
	}
}

// blameOverrun adds a call that ignored its context to a probe's error. The result doesn't wrap err,
// so that the lost time is attributed neither to a busy machine nor to the broker.
func (b *Bench) blameOverrun(err error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil || b.overrun == "" {
		return err
	}
	return fmt.Errorf("%s; then: %v", b.overrun, err)
}
