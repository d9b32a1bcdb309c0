package rabbitmq

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/localstack/rabbitmq/amqp"
)

// connState is a stage in the life of a connection.
type connState uint8

const (
	greeting connState = iota // waits for the protocol header
	starting                  // waits for start-ok
	tuning                    // waits for tune-ok
	opening                   // waits for open
	running
	closing // close was sent or confirmed; only close-ok is handled
	ended   // nothing is read any more
)

// conn is a client connection. Except for out, nc and the heartbeat counters,
// its fields are guarded by the server's lock or used only by the reader
// goroutine.
type conn struct {
	s     *Server
	nc    net.Conn
	out   output
	dirty bool // the connection has new output, and is in Server.dirty

	state      connState
	vhost      *vhost
	user       string
	canCancel  bool // the client understands a basic.cancel from the server
	canRefuse  bool // the client accepts connection.close for a failed login
	frameMax   int
	channelMax int
	channels   map[uint16]*channel
	exclusive  map[*queue]struct{}
	muted      bool       // a fault is dropping responses
	confirming []*channel // channels with confirms to send after the batch

	in           []byte // unhandled input; used only by the reader
	bufferFilled bool   // the last read filled the buffer
	sending      atomic.Uint32
	reading      atomic.Uint32 // counts reads, for the heartbeat
	beat         *heartbeater
	gone         chan struct{} // closed when serve returns
	hangUp       *time.Timer   // disconnects a peer that doesn't confirm a close
}

// handshakeTimeout is how long a client may take until its connection is open.
const handshakeTimeout = 10 * time.Second

// abortSlowHandshake disconnects a client that hasn't completed the handshake.
func (c *conn) abortSlowHandshake() {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	if c.state < running {
		c.abort()
	}
}

// closeOkTimeout is how long a peer may take to confirm that the connection closes.
const closeOkTimeout = 10 * time.Second

func newConn(s *Server, nc net.Conn, head []byte) *conn {
	c := &conn{
		s: s, nc: nc, frameMax: amqp.FrameMin, channels: map[uint16]*channel{},
		exclusive: map[*queue]struct{}{}, gone: make(chan struct{}), in: make([]byte, len(head), 16<<10),
	}
	copy(c.in, head)
	c.out.init(nc, c.resume)
	return c
}

// serve reads until the connection ends, and returns after cleaning up.
func (c *conn) serve() {
	defer close(c.gone)
	c.s.mu.Lock()
	refused := c.s.closed
	if !refused {
		c.s.conns[c] = struct{}{}
	}
	c.s.mu.Unlock()
	if refused {
		_ = c.nc.Close()
		return
	}
	shake := time.AfterFunc(handshakeTimeout, c.abortSlowHandshake)
	defer shake.Stop()
	go c.out.write()
	for c.handle() && c.read() {
	}
	c.s.mu.Lock()
	c.s.turn = 0
	c.teardown()
	c.state = ended
	delete(c.s.conns, c)
	c.s.wakeWriters()
	c.s.mu.Unlock()
	c.out.end()
	<-c.out.done
	_ = c.nc.Close()
	if c.hangUp != nil {
		c.hangUp.Stop()
	}
}

// read waits for more input. It returns false if the connection has ended.
func (c *conn) read() bool {
	c.out.waitForRoom()
	if cap(c.in)-len(c.in) < 4<<10 || c.bufferFilled && cap(c.in) < 2*defaultFrameMax {
		grown := make([]byte, len(c.in), 2*cap(c.in))
		copy(grown, c.in)
		c.in = grown
	}
	n, err := c.nc.Read(c.in[len(c.in):cap(c.in)])
	c.in = c.in[:len(c.in)+n]
	c.bufferFilled = len(c.in) == cap(c.in)
	c.reading.Add(1)
	return err == nil || n > 0
}

// handle processes all complete frames of the input in one turn, that is, under
// one acquisition of the server's lock. It returns false if the connection must
// end.
func (c *conn) handle() bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.s.beginTurn()
	rest := c.in
	for c.state != ended {
		if c.state == greeting {
			if len(rest) < len(amqp.Protocol) {
				break
			}
			c.greet([8]byte(rest))
			rest = rest[8:]
			continue
		}
		// Some clients don't count the overhead towards the frame size limit, and
		// RabbitMQ allows that (RMQ-F-31).
		f, n, err := amqp.ParseFrame(rest, c.frameMax)
		if err != nil {
			c.badFrame(err)
			break
		}
		if n == 0 {
			break
		}
		rest = rest[n:]
		c.handleFrame(f)
	}
	n := copy(c.in, rest)
	c.in = c.in[:n]
	if n == 0 && cap(c.in) > 2*defaultFrameMax {
		c.in = make([]byte, 0, 16<<10)
	}
	c.flushConfirms()
	c.s.wakeWriters()
	return c.state != ended
}

func (c *conn) badFrame(err error) {
	var fe *amqp.FrameError
	if c.state >= running && errors.As(err, &fe) {
		reason := fmt.Sprintf("{invalid_frame_end_marker,%d}", fe.End)
		if fe.Max > 0 {
			reason = fmt.Sprintf("{frame_too_large,%d,%d}", fe.Size, c.frameMax-amqp.FrameOverhead)
		}
		c.sendClose(refuse(amqp.FrameErrorCode, "%s: %s", describe(amqp.Frame{Type: fe.Frame.Type}), reason))
	}
	c.state = ended // the start of the next frame is unknown
}

// send lets f append to the connection's output, and schedules the writer to be
// woken at the end of the turn.
func (c *conn) send(f func(b []byte) []byte) {
	if c.out.add(f) && !c.dirty {
		c.dirty = true
		c.s.dirty = append(c.s.dirty, c)
	}
	c.sending.Add(1)
}

// sendMethod sends method m. The fields function appends its arguments, and is nil
// if m has none.
func (c *conn) sendMethod(channel uint16, m amqp.Method, fields func(b []byte) []byte) {
	if c.muted {
		return
	}
	c.send(func(b []byte) []byte {
		start := len(b)
		b = amqp.BeginFrame(b, amqp.FrameMethod, channel)
		b = binary.BigEndian.AppendUint32(b, uint32(m))
		if fields != nil {
			b = fields(b)
		}
		return amqp.EndFrame(b, start)
	})
}

// handleFrame validates a frame, and passes it to its channel or to
// handleControlFrame.
func (c *conn) handleFrame(f amqp.Frame) {
	if f.Type == amqp.FrameHeartbeat {
		if f.Channel != 0 || len(f.Payload) > 0 {
			c.fail(refuse(amqp.UnexpectedFrame, "%s", describe(f)))
		}
		return
	}
	switch {
	case f.Type == amqp.FrameMethod && len(f.Payload) >= 4, f.Type == amqp.FrameHeader && len(f.Payload) >= 12, f.Type == amqp.FrameBody:
	default:
		c.fail(refuse(amqp.FrameErrorCode, "%s: unknown_frame", describe(f)))
		return
	}
	if f.Channel == 0 || c.state != running {
		c.handleControlFrame(f)
		return
	}
	ch := c.channels[f.Channel]
	if ch == nil {
		if ch = c.newChannel(f); ch == nil {
			return
		}
	}
	ch.handleFrame(f)
}

// handleControlFrame handles a frame on channel 0, and any frame that arrives
// while the connection is not open.
func (c *conn) handleControlFrame(f amqp.Frame) {
	if f.Type != amqp.FrameMethod {
		if c.state == running {
			c.fail(refuse(amqp.UnexpectedFrame, "%s", describe(f)))
		}
		return
	}
	d := amqp.NewDecoder(f.Payload)
	m := amqp.Method(d.Uint32())
	if c.state == closing {
		switch m {
		case amqp.ConnectionCloseOk:
			c.state = ended
		case amqp.ConnectionClose:
			c.sendMethod(0, amqp.ConnectionCloseOk, nil)
		}
		return
	}
	if f.Channel != 0 {
		c.fail(refuse(amqp.ChannelError, "unexpected method in connection state %d", c.state))
		return
	}
	if c.s.tracing() {
		c.tracef("%s", m)
	}
	if c.s.faults.Armed() != nil {
		if inj := c.matchFault(hasResponse(m), 0, m.String(), func(string) bool { return false }); inj != nil {
			d := amqp.NewDecoder(slices.Clone(d.Rest()))
			c.injectFault(inj, func() { c.controlMethod(m, d) })
			return
		}
	}
	c.controlMethod(m, d)
}

func (c *conn) controlMethod(m amqp.Method, d amqp.Decoder) {
	fields := d.Rest()
	e := c.handshake(m, &d)
	if d.Err() != nil {
		e = undecodable(fields, d.Err())
	}
	if e != nil {
		if e.method == 0 {
			e.method = m
		}
		c.fail(e)
	}
}

// fail sends connection.close, which the client must confirm.
func (c *conn) fail(e *exception) { c.failWithin(e, closeOkTimeout) }

// failWithin sends connection.close, and disconnects the client if it hasn't
// confirmed the close within the given time.
func (c *conn) failWithin(e *exception, patience time.Duration) {
	if c.state == closing || c.state == ended {
		return
	}
	if e.code == 0 || c.state < opening { // before tuning completes, disconnect without connection.close
		c.closeAfterFlush()
		return
	}
	c.sendClose(e)
	c.teardown()
	c.state = closing
	c.hangUp = time.AfterFunc(patience, c.abort)
}

// awaitClientClose waits for the client to close the socket after close-ok, as RabbitMQ
// does. A client may report an error if the socket closes before it has read
// close-ok.
func (c *conn) awaitClientClose() {
	c.state = closing
	c.hangUp = time.AfterFunc(closeOkTimeout, c.abort)
}

func (c *conn) sendClose(e *exception) {
	c.flushConfirms()
	c.sendMethod(0, amqp.ConnectionClose, func(b []byte) []byte {
		b = binary.BigEndian.AppendUint16(b, uint16(e.code))
		b = amqp.AppendShort(b, e.text)
		return binary.BigEndian.AppendUint32(b, uint32(e.method))
	})
}

// cut closes the connection without sending connection.close.
func (c *conn) cut() {
	c.teardown()
	c.state = ended
	c.abort()
}

// abort closes the socket, which stops the reader. It skips the TLS close
// alert, which could block on a peer that doesn't read.
func (c *conn) abort() {
	if t, ok := c.nc.(*tls.Conn); ok {
		_ = t.NetConn().Close()
	} else {
		_ = c.nc.Close()
	}
	c.out.end()
}

// teardown releases the connection's deliveries, consumers and exclusive
// queues. It may be called more than once.
func (c *conn) teardown() {
	if c.beat != nil {
		c.beat.stop()
		c.beat = nil
	}
	channels := c.sortedChannels()
	for _, ch := range channels { // so that no channel receives the messages that another requeues
		ch.suspend()
	}
	for _, ch := range channels {
		ch.teardown()
	}
	clear(c.channels)
	for q := range c.exclusive {
		q.delete()
	}
	clear(c.exclusive)
}

// resume restarts deliveries after a full output buffer has drained.
func (c *conn) resume() {
	c.s.runTurn(func() {
		for _, ch := range c.sortedChannels() {
			ch.pump()
		}
	})
}
