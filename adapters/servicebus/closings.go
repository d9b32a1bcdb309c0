package servicebus

import (
	"context"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// closeGrace bounds what a Close waits for where its context doesn't.
const closeGrace = 5 * time.Second

// closings are the publishers and receivers of a connection that are being closed.
// Without the time for a link's answer the SDK ends its session all the same, which may
// cost all others their connection. So a closing has a time of its own, and goes on when
// its caller has left.
type closings struct {
	life  context.Context // the connection's
	end   context.CancelFunc
	tasks driver.Tasks
}

func newClosings() *closings {
	c := new(closings)
	c.life, c.end = context.WithCancel(context.Background())
	return c
}

// do begins a closing, and waits for it until ctx ends or its own time is over.
func (c *closings) do(ctx context.Context, what string, closing func(context.Context) error) error {
	done := make(chan error, 1)
	c.tasks.Do(func() {
		ctx, cancel := context.WithTimeout(c.life, closeGrace)
		defer cancel()
		done <- closing(ctx)
	})
	ctx, cancel := context.WithTimeout(ctx, closeGrace+grace)
	defer cancel()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return broker.Errorf(broker.ErrUnavailable, context.Cause(ctx), "close %s", what)
	}
}

// bury closes something of the SDK of which nothing is expected any more: its peer may
// be gone.
func (c *closings) bury(link interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(c.life, closeGrace)
	defer cancel()
	_ = link.Close(ctx)
}

// wait waits for those that go on, until ctx ends.
func (c *closings) wait(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.tasks.Wait()
		c.end()
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}
