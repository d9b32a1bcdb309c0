package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Proxy accepts an emulator's clients at an address that stays the same for the
// emulator's life. It opens a connection to the broker for each client, and passes the
// pair to serve, which implements the protocol.
type Proxy struct {
	Listener net.Listener
	dial     func(client net.Addr) (net.Conn, error)
	serve    func(*Link) // runs until the link is closed, and closes it

	Gate Gate
	wg   sync.WaitGroup

	mu     sync.Mutex
	links  map[*Link]struct{}
	up     chan struct{} // a channel that is closed when the broker is up, and replaced by Pause
	isUp   bool
	closed chan struct{}
}

// Link pairs a client's connection with its connection to the broker.
type Link struct {
	Client, Server net.Conn
	Gate           *Gate
	Done           chan struct{} // closed when the link ends
	once           sync.Once
	cutting        atomic.Bool
	stall          stall
	Workers        sync.WaitGroup // the goroutines that serve starts
}

// Close ends the link at once.
func (l *Link) Close() {
	l.once.Do(func() { close(l.Done) })
	_ = l.Client.Close()
	if l.Server != nil {
		_ = l.Server.Close()
	}
}

// cutGrace is how long the proxy keeps reading from a client after a fault has
// half-closed its connection.
const cutGrace = time.Second

// End ends the link after one direction has ended. If a fault is cutting the link, End
// half-closes the client's connection, so that the client gets the data that was already
// forwarded. A full close would send a reset if the client is still writing, and a reset
// overtakes data.
func (l *Link) End() {
	if tcp, ok := l.Client.(*net.TCPConn); ok && l.cutting.Load() {
		l.once.Do(func() { close(l.Done) })
		_ = l.Server.Close()
		_ = tcp.SetReadDeadline(time.Now().Add(cutGrace))
		_ = tcp.CloseWrite()
		return
	}
	l.Close()
}

// Cut marks the link as being cut by a fault; see [Link.End].
func (l *Link) Cut() { l.cutting.Store(true) }

// Both runs the functions for the two directions of a link concurrently. When
// one returns, Both ends the link, waits for the other, and closes the link.
func (l *Link) Both(requests, responses func()) {
	l.Workers.Go(func() { responses(); l.End() })
	requests()
	l.End()
	l.Workers.Wait()
	if l.cutting.Load() {
		_, _ = io.Copy(io.Discard, l.Client)
	}
	l.Close()
}

// Listen opens a proxy on a port of 127.0.0.1, a free one if port is 0. Clients wait
// until [Proxy.Resume].
func Listen(port int, dial func(net.Addr) (net.Conn, error), serve func(*Link)) (*Proxy, error) {
	return Place{}.NewProxy(port, dial, serve)
}

// NewProxy is like [Listen], but opens the proxy on the place's network and
// host.
func (at Place) NewProxy(port int, dial func(net.Addr) (net.Conn, error), serve func(*Link)) (*Proxy, error) {
	ln, err := at.Listen(port)
	if err != nil {
		return nil, fmt.Errorf("localstack: %w", err)
	}
	p := &Proxy{
		Listener: ln, dial: dial, serve: serve,
		links: map[*Link]struct{}{}, up: make(chan struct{}), closed: make(chan struct{}),
	}
	p.wg.Go(p.accept)
	return p, nil
}

// acceptPause keeps a failing accept from spinning.
const acceptPause = 5 * time.Millisecond

// Addr returns the host:port for clients.
func (p *Proxy) Addr() string { return p.Listener.Addr().String() }

func (p *Proxy) accept() {
	for {
		c, err := p.Listener.Accept()
		if err != nil {
			select {
			case <-p.closed:
				return
			case <-time.After(acceptPause):
				continue // out of file descriptors, or the client has already disconnected
			}
		}
		l := &Link{Client: c, Gate: &p.Gate, Done: make(chan struct{})}
		p.mu.Lock()
		select {
		case <-p.closed:
			p.mu.Unlock()
			l.Close()
			return
		default:
		}
		p.links[l] = struct{}{}
		p.wg.Go(func() { p.connectAndServe(l) })
		p.mu.Unlock()
	}
}

// connectAndServe waits for the broker, connects the link to it, and serves it.
func (p *Proxy) connectAndServe(l *Link) {
	defer func() {
		l.Close()
		p.mu.Lock()
		delete(p.links, l)
		p.mu.Unlock()
	}()
	for {
		p.mu.Lock()
		up := p.up
		p.mu.Unlock()
		select {
		case <-up:
		case <-l.Done:
			return
		}
		server, err := p.dial(l.Client.RemoteAddr())
		p.mu.Lock()
		moved := up != p.up // the broker went down meanwhile, so wait for its restart
		if err == nil && !moved {
			select {
			case <-l.Done: // the link was closed before it had a server connection
				moved = true
			default:
				l.Server = server
			}
		}
		p.mu.Unlock()
		switch {
		case err == nil && !moved:
			p.serve(l)
			return
		case err == nil:
			_ = server.Close()
		case !moved:
			return
		}
	}
}

// Pause makes new connections wait. Existing ones are not affected.
func (p *Proxy) Pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isUp {
		p.up, p.isUp = make(chan struct{}), false
	}
}

// Resume lets waiting and new connections through to the broker.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isUp {
		close(p.up)
		p.isUp = true
	}
}

// Disconnect closes the open links that are connected to the broker, and
// returns their number. Clients that are still waiting for the broker stay
// connected.
func (p *Proxy) Disconnect() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for l := range p.links {
		select {
		case <-l.Done: // already closed; its goroutine is about to remove it
			continue
		default:
		}
		if l.Server != nil {
			l.Close()
			n++
		}
	}
	return n
}

// Close stops the proxy and waits for its goroutines until the context ends.
func (p *Proxy) Close(ctx context.Context) error {
	p.mu.Lock()
	select {
	case <-p.closed:
	default:
		close(p.closed)
		_ = p.Listener.Close()
	}
	for l := range p.links {
		l.Close()
	}
	p.mu.Unlock()
	return WaitFor(ctx, "the proxy's connections", p.wg.Wait)
}

// WaitFor calls wait, and returns early if ctx ends. wait then keeps running in its own
// goroutine.
func WaitFor(ctx context.Context, what string, wait func()) error {
	done := make(chan struct{})
	go func() { defer close(done); wait() }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("localstack: waiting for %s: %w", what, context.Cause(ctx))
	}
}

// Writer writes to one direction of a link. Each write ends at a frame boundary, so the
// frames that a fault adds never split another frame.
type Writer struct {
	Link *Link
	Conn net.Conn
	mu   sync.Mutex
}

// Write forwards whole frames. It returns false if the link has ended.
func (d *Writer) Write(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	if !d.Link.Gate.waitForTransit(len(b), &d.Link.stall, d.Link.Done) {
		return false
	}
	d.mu.Lock()
	_, err := d.Conn.Write(b)
	d.mu.Unlock()
	return err == nil
}

// Port returns the proxy's port. The proxy's [Place] must have no Host or
// Advertise setting.
func (p *Proxy) Port() int { return p.Listener.Addr().(*net.TCPAddr).Port }

// DisconnectClient closes the connection of the client at addr.
func (p *Proxy) DisconnectClient(addr net.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		if l.Client.RemoteAddr().String() == addr.String() {
			l.Close()
		}
	}
}
