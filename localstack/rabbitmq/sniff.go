package rabbitmq

import (
	"io"
	"net"
)

// sniff reads the first bytes of a connection, which identify its protocol.
func sniff(nc net.Conn) ([]byte, error) {
	first := make([]byte, 4)
	if _, err := io.ReadFull(nc, first); err != nil {
		return nil, err
	}
	return first, nil
}

// prefixedConn is a connection whose first bytes have already been read into
// head.
type prefixedConn struct {
	net.Conn
	head []byte
}

// Read returns head before it reads from the connection.
func (p *prefixedConn) Read(b []byte) (int, error) {
	if len(p.head) > 0 {
		n := copy(b, p.head)
		p.head = p.head[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}
