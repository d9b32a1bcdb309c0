package proxy

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onceline/onceline/internal/testing/bubbletest"
	"github.com/onceline/onceline/localstack/fault"
)

func TestOnlyALongDelayBlocksTheOppositeDirection(t *testing.T) {
	for delay, want := range map[time.Duration]time.Duration{time.Second: 0, 10 * time.Minute: 10 * time.Minute} {
		bubbletest.Run(t, func(t *testing.T) {
			var gate Gate
			near, far := net.Pipe()
			defer near.Close()
			go func() { _, _ = io.Copy(io.Discard, far) }()
			timeWrite := func(l *Link) time.Duration {
				began := time.Now()
				(&Writer{Link: l, Conn: near}).Write([]byte("x"))
				return time.Since(began)
			}

			link := &Link{Gate: &gate}
			gate.SlowDown(fault.Slowness{Delay: delay})
			request := make(chan time.Duration)
			go func() { request <- timeWrite(link) }()
			synctest.Wait()
			gate.SlowDown(fault.Slowness{})

			if got := timeWrite(&Link{Gate: &gate}); got != 0 {
				t.Errorf("after a delay of %s, another connection waited for %s", delay, got)
			}
			if got := timeWrite(link); got != want {
				t.Errorf("after a delay of %s, a heartbeat waited for %s, want %s", delay, got, want)
			}
			<-request
		})
	}
}
