package servicebus

import (
	"context"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
)

// wires are the network connections of a client, one at a time as a rule. They
// can be taken away: the only way to end a call of the SDK that is stuck in a
// write.
type wires struct {
	dial    func(context.Context) (net.Conn, error)
	batches atomic.Int32 // Settles of several deliveries that are under way

	mu   sync.Mutex
	open map[*wire]struct{} // nil once cut
}

func (w *wires) connect(ctx context.Context) (net.Conn, error) {
	c, err := w.dial(ctx)
	if err != nil {
		return nil, err
	}
	one := &wire{Conn: c, of: w, turn: make(chan struct{}, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open == nil {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	w.open[one] = struct{}{}
	return one, nil
}

// cut closes all connections; none can be made afterwards.
func (w *wires) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.open {
		_ = c.Conn.Close() // whose user sees the error
	}
	w.open = nil
}

// gatherBytes is how much may wait to be written: one record of TLS.
const gatherBytes = 16 << 10

// wire is the socket under the SDK, which writes each settle by itself. While a batch is
// settled, frames that are ready together leave together. None waits for another.
type wire struct {
	net.Conn
	of *wires

	turn    chan struct{} // holds a token while the socket is written to
	leaving []byte        // of its holder

	mu       sync.Mutex
	gathered []byte
}

// Write implements net.Conn, for the SDK's one writer.
func (w *wire) Write(frame []byte) (int, error) {
	if w.of.batches.Load() > 0 && w.gather(frame) {
		return len(frame), nil
	}
	if err := w.flush(); err != nil {
		return 0, err
	}
	return w.Conn.Write(frame)
}

// gather has a frame written soon, if there is room for it.
func (w *wire) gather(frame []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.gathered)+len(frame) > gatherBytes {
		return false
	}
	if len(w.gathered) == 0 {
		go func() { // ends with the socket at the latest
			runtime.Gosched() // whoever has a frame ready goes first
			_ = w.flush()
		}()
	}
	w.gathered = append(w.gathered, frame...)
	return true
}

// flush writes what has gathered. Where that fails the socket is closed, so that the SDK
// finds out by itself.
func (w *wire) flush() error {
	w.turn <- struct{}{}
	defer func() { <-w.turn }()
	w.mu.Lock()
	w.leaving, w.gathered = w.gathered, w.leaving[:0]
	w.mu.Unlock()
	if len(w.leaving) == 0 {
		return nil
	}
	_, err := w.Conn.Write(w.leaving)
	if err != nil {
		_ = w.Conn.Close()
	}
	return err
}

// Close implements net.Conn.
func (w *wire) Close() error {
	w.of.mu.Lock()
	delete(w.of.open, w)
	w.of.mu.Unlock()
	return w.Conn.Close()
}
