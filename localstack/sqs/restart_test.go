package sqs

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// overtaking is a listener whose connections are restarted as soon as a request has been
// read from them, and slow to say that they have ended.
type overtaking struct {
	net.Listener
	server  *Server
	handled <-chan struct{}
}

type overtaken struct {
	net.Conn
	by   overtaking
	once sync.Once
}

func (l overtaking) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return &overtaken{Conn: c, by: l}, err
}

func (c *overtaken) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.once.Do(func() { c.by.server.Restart(true) })
	if err != nil {
		<-c.by.handled
	}
	return n, err
}

func TestRestartEndsARequestThatWasOnlyRead(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	handled := make(chan struct{})
	var line string
	s := New(Trace(func(said string) { line = said; close(handled) }))
	defer s.Close(context.Background())
	go s.Serve(overtaking{l, s, handled})

	req, _ := http.NewRequest(http.MethodPost, "http://"+l.Addr().String(), strings.NewReader(`{"QueueName":"q"}`))
	req.Header = http.Header{"X-Amz-Target": {"AmazonSQS.CreateQueue"}, "Content-Type": jsonType}
	if res, err := new(http.Transport).RoundTrip(req); err == nil {
		res.Body.Close()
		t.Error("an answer after the restart")
	}
	<-handled
	if len(s.queues) != 0 || !strings.Contains(line, "CreateQueue") {
		t.Errorf("%d queues after %q", len(s.queues), line)
	}
}
