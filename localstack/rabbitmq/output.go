package rabbitmq

import (
	"net"
	"sync"
	"time"
)

// highWater limits a connection's unwritten output, in bytes. Above it, the
// server neither delivers to the connection nor reads from it, so that a client
// that doesn't read can't exhaust the memory.
const highWater = 1 * mib

// flushTimeout limits how long the writer may take to flush when its connection
// ends. It is real time, because it depends on the peer.
const flushTimeout = time.Second

// output buffers a connection's outgoing bytes for its writer goroutine. The
// server appends under its own lock, and the writer sends the whole buffer in
// one write.
type output struct {
	nc      net.Conn
	drained func() // called without locks when a full output has been written

	mu     sync.Mutex
	room   sync.Cond // signalled when the output isn't full any more or has ended
	buf    []byte
	spare  []byte
	full   bool // buf has exceeded highWater since the last write
	ended  bool // the output accepts no more data
	shut   bool // the writer closes the connection after the last write
	wakeup chan struct{}
	done   chan struct{} // closed when the writer has ended
}

func (o *output) init(nc net.Conn, drained func()) {
	o.nc, o.drained = nc, drained
	o.room.L = &o.mu
	o.wakeup = make(chan struct{}, 1)
	o.done = make(chan struct{})
}

// add lets f append to the buffer. It returns false if the connection has
// ended.
func (o *output) add(f func(b []byte) []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		return false
	}
	o.buf = f(o.buf)
	if len(o.buf) > highWater {
		o.full = true
	}
	return true
}

// isFull reports whether deliveries should pause.
func (o *output) isFull() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.full || o.ended
}

// waitForRoom blocks while the buffer is full.
func (o *output) waitForRoom() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.full && !o.ended {
		o.room.Wait()
	}
}

// wake wakes the writer goroutine.
func (o *output) wake() {
	select {
	case o.wakeup <- struct{}{}:
	default:
	}
}

// end rejects further output. The writer still flushes the buffer.
func (o *output) end() {
	o.mu.Lock()
	if !o.ended {
		o.ended = true
		_ = o.nc.SetWriteDeadline(time.Now().Add(flushTimeout))
		o.room.Broadcast()
	}
	o.mu.Unlock()
	o.wake()
}

// shutdown is like end, but the writer then closes the connection.
func (o *output) shutdown() {
	o.mu.Lock()
	o.shut = true
	o.mu.Unlock()
	o.end()
}

func (o *output) closeIfShut() {
	o.mu.Lock()
	shut := o.shut
	o.mu.Unlock()
	if shut {
		_ = o.nc.Close()
	}
}

// writeLoop is the writer goroutine. Each time it is woken, it writes the
// buffer to the connection.
func (o *output) writeLoop() {
	defer close(o.done)
	for range o.wakeup {
		for {
			o.mu.Lock()
			b := o.buf
			o.buf, o.spare = o.spare[:0], nil
			ended := o.ended
			o.mu.Unlock()
			if len(b) == 0 && ended {
				o.closeIfShut()
				return
			}
			if len(b) > 0 {
				if _, err := o.nc.Write(b); err != nil {
					_ = o.nc.Close() // stops the reader, which then ends this output
					o.end()
					return
				}
			}
			if !o.finishWrite(b) {
				break
			}
		}
	}
}

// finishWrite recycles the written buffer and reports whether the writer has more
// to do.
func (o *output) finishWrite(b []byte) bool {
	o.mu.Lock()
	if cap(b) <= 2*highWater {
		o.spare = b[:0]
	}
	wasFull := o.full
	o.full = len(o.buf) > highWater
	more := len(o.buf) > 0 || o.ended
	if wasFull && !o.full {
		o.room.Broadcast()
	} else {
		wasFull = false
	}
	o.mu.Unlock()
	if wasFull {
		o.drained()
	}
	return more
}
