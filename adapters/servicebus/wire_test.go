package servicebus

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/internal/bubbletest"
)

func TestWireGathers(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		near, far := net.Pipe()
		all := &wires{dial: func(context.Context) (net.Conn, error) { return near, nil }, open: map[*wire]struct{}{}}
		w, err := all.connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		write := func(frames ...string) {
			go func() {
				for _, f := range frames {
					if n, err := io.WriteString(w, f); err != nil || n != len(f) {
						t.Errorf("%d bytes of %d: %v", n, len(f), err)
					}
					time.Sleep(time.Millisecond)
				}
			}()
			time.Sleep(time.Second)
		}
		leave := func(writes ...string) {
			t.Helper()
			for _, want := range writes {
				b := make([]byte, 2*gatherBytes)
				if n, err := far.Read(b); err != nil || string(b[:n]) != want {
					t.Fatalf("%.10q left, want %.10q: %v", b[:n], want, err)
				}
			}
		}
		write("a", "b", "c")
		leave("a", "b", "c")

		// The first waits for none, and neither a large one nor one behind the batch overtakes.
		all.batches.Add(1)
		large := strings.Repeat("x", gatherBytes)
		write("a", "b", "c", large)
		leave("a", "bc", large)
		write("a", "b")
		all.batches.Add(-1)
		write("c")
		leave("a", "b", "c")

		// A write that fails behind the SDK's back ends its reader.
		all.batches.Add(1)
		if err := w.SetWriteDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		write("a")
		if _, err := w.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("read: %v", err)
		}
	})
}
