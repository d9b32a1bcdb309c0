// Package memnet is a TCP-like network in memory. Its listeners and connections block
// only on channels and timers, so they work inside a testing/synctest bubble, where a
// real socket would stop the virtual clock.
//
// Start emulators on a [Network] with localstack.StartOn, and give
// [Network.DialContext] to an adapter as its dialer. Create the network inside the
// bubble that uses it.
//
// Connections are buffered and support deadlines. [Conn.Reset] and [Conn.Blackhole]
// break a single connection. Addresses have the form 127.0.0.1:port, so that adapters
// accept plaintext, but no socket is ever opened.
package memnet

import (
	"context"
	"net"
	"strconv"
	"sync"
	"syscall"
)

// firstFreePort is where the search for a free port starts.
const firstFreePort = 20000

// backlog is how many connections may wait for Accept before dials are refused.
const backlog = 1024

// Network is a set of ports. The zero value is ready to use, and all methods are safe
// for concurrent use.
type Network struct {
	mu        sync.Mutex
	listeners map[int]*listener
	assigned  int // ports handed out so far
}

// Listen is like [net.Listen], but on this network. It ignores the host of the
// address. Port 0 picks a free port.
func (n *Network) Listen(network, address string) (net.Listener, error) {
	port, err := portOf(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == 0 {
		port = n.freePortLocked()
	}
	if n.listeners[port] != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: loopback(port), Err: syscall.EADDRINUSE}
	}
	if n.listeners == nil {
		n.listeners = map[int]*listener{}
	}
	l := &listener{network: n, addr: loopback(port), queue: make(chan *Conn, backlog)}
	n.listeners[port] = l
	return l, nil
}

// DialContext is like [net.Dialer.DialContext], but on this network. It doesn't
// block. If the port has no listener, it fails with ECONNREFUSED. The returned
// connection is a [*Conn].
func (n *Network) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	port, err := portOf(address)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[port]
	if l == nil || len(l.queue) == backlog {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: loopback(port), Err: syscall.ECONNREFUSED}
	}
	client, server := newPair(loopback(n.freePortLocked()), l.addr)
	l.queue <- server
	return client, nil
}

// freePortLocked returns a port that has no listener.
func (n *Network) freePortLocked() int {
	for {
		port := firstFreePort + n.assigned%(1<<16-firstFreePort)
		n.assigned++
		if n.listeners[port] == nil {
			return port
		}
	}
}

func portOf(address string) (int, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return 0, err
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return 0, &net.AddrError{Err: "invalid port", Addr: address}
	}
	return int(number), nil
}

func loopback(port int) *net.TCPAddr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

type listener struct {
	network *Network
	addr    *net.TCPAddr
	queue   chan *Conn // sent to and closed under the network's mu
}

func (l *listener) Accept() (net.Conn, error) {
	c, ok := <-l.queue
	if !ok {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	return c, nil
}

// Close frees the port and resets the connections that were not accepted.
func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.network.listeners[l.addr.Port] != l {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	delete(l.network.listeners, l.addr.Port)
	close(l.queue)
	for c := range l.queue {
		c.Reset()
	}
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
