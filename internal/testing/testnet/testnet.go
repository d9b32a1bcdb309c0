// Package testnet gives tests network endpoints that they own.
package testnet

import (
	"net"
	"strings"
	"testing"
	"time"
)

// Refusing returns a loopback address that refuses connections. The test holds the port
// until it ends, so no other program can listen there.
func Refusing(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	// The client's end of a connection is a socket that is bound but not listening.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	conn, err := dialer.DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.LocalAddr().String()
}

// Exposed returns a listener that reports the unspecified address, as if it accepted
// connections from other machines. It listens only on loopback.
func Exposed(t testing.TB) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return exposed{listener}
}

type exposed struct{ net.Listener }

func (l exposed) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4zero, Port: l.Listener.Addr().(*net.TCPAddr).Port}
}

// WithKey adds a dummy key to a Service Bus URL that has none, and returns any other URL
// unchanged. A URL with a key can never make Azure's SDK search for the machine's credentials.
func WithKey(url string) string {
	if rest, ok := strings.CutPrefix(url, "servicebus://"); ok && !strings.Contains(rest, "@") {
		return "servicebus://RootManageSharedAccessKey:none@" + rest
	}
	return url
}

// Port reserves a loopback port for a server that needs its port in advance, or that restarts
// on it. Until the test ends, the system gives the port to no listener or connection that
// leaves the choice to it.
func Port(t testing.TB) int {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	address := listener.Addr().(*net.TCPAddr)

	// An accepted connection keeps the port in use, but allows a new listener on it.
	client, err := net.Dial("tcp", address.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })

	// A child process that another test has forked holds a copy of the listener until it calls exec.
	listener.Close()
	for {
		probe, err := net.Dial("tcp", address.String())
		if err != nil {
			return address.Port
		}
		probe.Close()
		time.Sleep(time.Millisecond)
	}
}
