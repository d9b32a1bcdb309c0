//go:build unix

package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onceline/onceline/conformance/report"
)

func TestInterruptEndsACommandThatWaitsForItsInput(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		"check",
		"audit --key id --effects",
		"diff nats",
		"up nats --free-ports --config",
		"verify --target " + startOtherSQS(t, "", nil).url + " --out " + t.TempDir() + " --baseline",
	} {
		args := strings.Fields(line)
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			pipe := filepath.Join(t.TempDir(), "input.json")
			if err := syscall.Mkfifo(pipe, 0o600); err != nil {
				t.Fatal(err)
			}

			ctx, interrupt := context.WithCancel(t.Context())
			go func() {
				writer, _ := os.OpenFile(pipe, os.O_WRONLY, 0) // waits until the command opens the pipe
				defer writer.Close()
				interrupt()
				select {
				case <-t.Context().Done():
				case <-time.After(time.Minute):
					t.Error("the command ignores the interrupt")
				}
			}()

			_, stderr, code := onceline(ctx, append(args, pipe)...)
			if code != report.ExitUnknown || !strings.Contains(stderr, context.Canceled.Error()) {
				t.Errorf("exit %d: %s", code, stderr)
			}
		})
	}
}
