package stream

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/onceline/onceline/internal/bubbletest"
)

// slowInterruptConn ends a caller's context as each write completes, and takes a second to apply a
// deadline, like a goroutine that is scheduled late.
type slowInterruptConn struct {
	net.Conn
	cancel context.CancelFunc
}

func (c slowInterruptConn) Write(b []byte) (int, error) {
	defer c.cancel()
	return c.Conn.Write(b)
}

func (c slowInterruptConn) SetWriteDeadline(deadline time.Time) error {
	if !deadline.IsZero() {
		time.Sleep(time.Second)
	}
	return c.Conn.SetWriteDeadline(deadline)
}

func TestLinkSurvivesAContextThatEndsAsItsWriteCompletes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		go io.Copy(io.Discard, server)
		ctx, cancel := context.WithCancel(t.Context())
		l := &link{nc: slowInterruptConn{client, cancel}, dead: make(chan struct{})}

		if err := l.send(ctx, []byte("first")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := l.send(t.Context(), []byte("second")); err != nil {
			t.Errorf("the next caller's write failed: %v", err)
		}
	})
}
