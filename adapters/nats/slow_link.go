package nats

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	natsgo "github.com/nats-io/nats.go"
)

// watchedSocket records when bytes last arrived. The SDK reports only whole messages.
type watchedSocket struct {
	net.Conn
	lastRead *atomic.Int64 // in Unix nanoseconds
}

func (s watchedSocket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 {
		s.lastRead.Store(time.Now().UnixNano())
	}
	return n, err
}

// isDownloading reports whether bytes have just arrived. It is false for the application's own client,
// whose socket is unknown.
func (c *conn) isDownloading() bool {
	return c.owned != nil && time.Since(time.Unix(0, c.owned.lastRead.Load())) < expiryMargin
}

// mayBeInTransit reports whether a pull that has been overdue for a time can still bring a leased message.
func (r *receiver) mayBeInTransit(overdue time.Duration) bool {
	return overdue < r.settings.Load().lease && r.c.isDownloading()
}

// awaitLateReply reports whether a pull must stay open, although it has been overdue for a time. That
// is so if a reply arrives, or the wait is interrupted. It leaves the reply in its channel.
//
// On a slow link, one large message takes longer than expiryMargin. So while bytes arrive, it waits
// for a ping, whose reply follows everything that the server has sent before. It waits at most a lease.
func (r *receiver) awaitLateReply(ctx context.Context, replies chan *natsgo.Msg, overdue time.Duration) bool {
	if !r.mayBeInTransit(overdue) || !r.c.canSend() {
		return false
	}

	ping, endPing := context.WithTimeout(ctx, r.settings.Load().lease-overdue)
	defer endPing()
	go func() {
		defer endPing()
		_ = r.c.nc.FlushWithContext(ping) // after an error, no reply will arrive either
	}()

	for len(replies) == 0 && ping.Err() == nil && r.c.isDownloading() {
		select {
		case <-time.After(messageGap):
		case <-ping.Done():
		case <-r.closing:
			return false
		}
	}
	return len(replies) > 0 || ctx.Err() != nil
}
