package deliver

import (
	"testing"
	"time"

	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/target"
)

func TestWhen(t *testing.T) {
	lease := &bench.Bench{Target: &target.Target{Lease: 10 * time.Second, Patience: time.Second}}
	session := &bench.Bench{Target: &target.Target{Session: 10 * time.Second, Patience: time.Second}}
	for _, c := range []struct {
		b     *bench.Bench
		after time.Duration
		want  boundary.Answer
	}{
		{lease, 0, boundary.AtOnce},
		{lease, 7 * time.Second, boundary.AtOnce},
		{lease, 8 * time.Second, boundary.AfterLease}, // a lease is counted from before the hand-over
		{lease, 13 * time.Second, boundary.AfterLease},
		{lease, 14 * time.Second, boundary.Late},
		{session, 7 * time.Second, boundary.AtOnce},
		{session, 10 * time.Second, boundary.AfterSession},
		{session, 15 * time.Second, boundary.Late},
	} {
		if got := classifyDelay(c.b, c.after, c.b.Target.Lease); got != c.want {
			t.Errorf("%s with %s: %s, want %s", c.after, describeLease(c.b, c.b.Target.Lease), got, c.want)
		}
	}
}
