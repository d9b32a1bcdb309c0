package proxy

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"
)

// Listener accepts clients for an in-process broker. It keeps its addresses while the
// broker restarts, and its connections can be frozen. Clients that connect while the
// broker is down wait for it.
type Listener struct {
	Gate  Gate
	ready chan *listenerConn // accepted connections, waiting for the broker's Accept
	wg    sync.WaitGroup

	onAccept func(net.Conn) (onClose func())

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[*listenerConn]struct{}
	up        chan struct{} // a channel that is closed when the broker is up, and replaced by Pause
	isUp      bool
	closed    chan struct{}
}

// NewListener returns a paused Listener without ports. It calls onAccept with each client's
// socket, and onClose when it closes that socket.
func NewListener(onAccept func(net.Conn) (onClose func())) *Listener {
	return &Listener{
		onAccept: onAccept,
		ready:    make(chan *listenerConn), conns: map[*listenerConn]struct{}{},
		up: make(chan struct{}), closed: make(chan struct{}),
	}
}

// Listen opens a port at the given place, or a free port if port is 0, and
// returns its address. It may be called again for further ports.
func (f *Listener) Listen(at Place, port int) (addr string, err error) {
	l, err := at.Listen(port)
	if err != nil {
		return "", fmt.Errorf("localstack: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listeners = append(f.listeners, l)
	f.wg.Go(func() { f.accept(l) })
	return l.Addr().String(), nil
}

func (f *Listener) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			select {
			case <-f.closed:
				return
			case <-time.After(acceptPause):
				continue // out of file descriptors, or the client has already disconnected
			}
		}
		fc := &listenerConn{Conn: c, front: f, done: make(chan struct{})}
		f.mu.Lock()
		select {
		case <-f.closed:
			f.mu.Unlock()
			_ = c.Close()
			return
		default:
		}
		fc.onClose = f.onAccept(c)
		f.conns[fc] = struct{}{}
		f.wg.Go(func() { f.handToBroker(fc) })
		f.mu.Unlock()
	}
}

// handToBroker passes a connection to the broker once the broker is up.
func (f *Listener) handToBroker(c *listenerConn) {
	f.mu.Lock()
	up := f.up
	f.mu.Unlock()
	select {
	case <-up:
	case <-c.done:
		return
	}
	select {
	case f.ready <- c:
	case <-c.done:
	}
}

// Open returns a net.Listener from which the broker accepts its clients.
// Closing that listener leaves the ports open, so that another broker can take
// over.
func (f *Listener) Open() net.Listener { return &brokerSide{front: f, left: make(chan struct{})} }

type brokerSide struct {
	front *Listener
	left  chan struct{} // closed by Close
	leave sync.Once
}

func (b *brokerSide) Accept() (net.Conn, error) {
	select {
	case c := <-b.front.ready:
		b.front.mu.Lock()
		c.taken = true
		b.front.mu.Unlock()
		return c, nil
	case <-b.left:
		return nil, net.ErrClosed
	}
}

func (b *brokerSide) Addr() net.Addr {
	b.front.mu.Lock()
	defer b.front.mu.Unlock()
	return b.front.listeners[0].Addr()
}

func (b *brokerSide) Close() error {
	b.leave.Do(func() { close(b.left) })
	return nil
}

// Pause makes new connections wait. Existing ones are not affected.
func (f *Listener) Pause() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isUp {
		f.up, f.isUp = make(chan struct{}), false
	}
}

// Resume lets waiting and new connections through to the broker.
func (f *Listener) Resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isUp {
		close(f.up)
		f.isUp = true
	}
}

// Disconnect closes the connections that the broker has accepted, and returns their
// number.
func (f *Listener) Disconnect() int {
	f.mu.Lock()
	var taken []*listenerConn
	for c := range f.conns {
		if c.taken {
			taken = append(taken, c)
		}
	}
	f.mu.Unlock()
	for _, c := range taken {
		_ = c.Close() // the connection is unusable even if Close fails
	}
	return len(taken)
}

// End closes all ports and connections, and waits for the Listener's goroutines.
func (f *Listener) End(ctx context.Context) error {
	f.mu.Lock()
	select {
	case <-f.closed:
	default:
		close(f.closed)
	}
	listeners := f.listeners
	conns := make([]*listenerConn, 0, len(f.conns))
	for c := range f.conns {
		conns = append(conns, c)
	}
	f.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close()
	}
	for _, c := range conns {
		_ = c.Close()
	}
	return WaitFor(ctx, "the listener's connections", f.wg.Wait)
}

// listenerConn is a client's connection as the broker sees it.
type listenerConn struct {
	net.Conn
	front *Listener
	taken bool // the broker has accepted it; guarded by front.mu
	done  chan struct{}
	once  sync.Once
	stall stall

	onClose func()
}

// Read reads from the client. While the gate is closed, it blocks before it
// returns the bytes.
func (c *listenerConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.front.Gate.waitForTransit(n, &c.stall, c.done) {
		return 0, net.ErrClosed
	}
	return n, err
}

// Write blocks while the gate is closed.
func (c *listenerConn) Write(b []byte) (int, error) {
	if !c.front.Gate.waitForTransit(len(b), &c.stall, c.done) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// Close closes the client's connection.
func (c *listenerConn) Close() error {
	c.once.Do(func() {
		close(c.done)
		c.front.mu.Lock()
		delete(c.front.conns, c)
		c.front.mu.Unlock()
		c.onClose()
	})
	return c.Conn.Close()
}
