package client

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/onceline/onceline/internal/bubbletest"
)

func TestReadDeadlineMovesOnlyWhileBytesArrive(t *testing.T) {
	for seconds, want := range map[int]time.Duration{0: 10 * time.Second, 2: 10 * time.Second, 20: 25 * time.Second} {
		bubbletest.Run(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			go func() {
				for range seconds {
					time.Sleep(time.Second)
					_, _ = far.Write([]byte{0})
				}
			}()

			socket, began := &patientSocket{Conn: near}, time.Now()
			_ = socket.SetReadDeadline(began.Add(10 * time.Second))
			if _, err := io.ReadAll(socket); time.Since(began) != want {
				t.Errorf("with bytes for %d s, reading ended after %v, want %v: %v", seconds, time.Since(began), want, err)
			}
		})
	}
}

func TestReceiverOptionsAllowATLSConfig(t *testing.T) {
	c := &Cluster{opts: []kgo.Opt{kgo.DialTLSConfig(new(tls.Config))}}
	var err error
	if c.Client, err = kgo.NewClient(c.Options()...); err != nil { // doesn't connect
		t.Fatal(err)
	}
	defer c.Client.Close()
	if err := kgo.ValidateOpts(c.ReceiverOptions()...); err != nil {
		t.Error(err)
	}
}
