package nats

import (
	"bytes"
	"net"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/onceline/onceline/broker"
)

// halting is a line on which all from some words on is held up until the client writes.
type halting struct {
	net.Conn
	at    []byte
	rest  []byte
	held  atomic.Bool
	wrote chan struct{}
}

func (h *halting) Dial(network, address string) (_ net.Conn, err error) {
	h.Conn, err = net.Dial(network, address)
	return h, err
}

func (h *halting) Read(p []byte) (int, error) {
	if rest := h.rest; rest != nil {
		<-h.wrote
		h.rest = nil
		return copy(p, rest), nil
	}
	n, err := h.Conn.Read(p)
	if i := bytes.Index(p[:n], h.at); i > 0 {
		h.rest, h.at, n = bytes.Clone(p[i:n]), nil, i
		h.held.Store(true)
	}
	return n, err
}

func (h *halting) Write(p []byte) (int, error) {
	if h.held.Swap(false) {
		close(h.wrote)
	}
	return h.Conn.Write(p)
}

// A gap within a pull isn't yet a server that has stopped.
func TestSlowLineCostsNoAttempt(t *testing.T) {
	first, late := message("first"), message("late")
	line := &halting{at: late.Body, wrote: make(chan struct{})}
	nc, err := natsgo.Connect(shared.ClientURL(), natsgo.SetCustomDialer(line), natsgo.ReconnectBufSize(-1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	c, err := New(nc)
	if err != nil {
		t.Fatal(err)
	}
	defer closing(t, c)
	e := entity(t, func(e *broker.Entity) { e.Lease = time.Minute })
	ensure(t, c, e)
	publish(t, publisherOf(t, c, e.Topic), first, late)
	for _, d := range receiveAll(t, receiverOf(t, c, e.Subscription), 2) {
		if d.Attempt.Number != 1 {
			t.Errorf("%s came at attempt %d", d.ID, d.Attempt.Number)
		}
	}
	select {
	case <-line.wrote:
	default:
		t.Error("nothing was held up")
	}
}
