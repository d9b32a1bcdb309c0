package conformance

import (
	"context"
	"time"

	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/internal/sleep"
)

// Wait lets the broker's time pass: by its clock where that can be moved.
func (b *Bench) Wait(ctx context.Context, d time.Duration) error {
	b.history.Add(report.Clock, "wait", "", "%s", d)
	if b.Instance.Advance != nil {
		b.Instance.Advance(d)
		return nil
	}
	if !sleep.For(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}

// Now is the broker's time.
func (b *Bench) Now() time.Time {
	if b.Instance.Now != nil {
		return b.Instance.Now()
	}
	return time.Now()
}
