package cli

import (
	"context"
	"io"
	"os"
)

// Await returns the results of f, or fails as soon as ctx ends. It is for work that takes no context,
// such as opening and reading a file that may be a pipe. After an interrupt, f continues until the
// process exits, so it must need no clean-up.
func Await[T any](ctx context.Context, f func() (T, error)) (T, error) {
	var result, zero T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = f()
		done <- err
	}()

	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return zero, Failed(context.Cause(ctx))
	}
}

// OpenFile is like [os.Open], but fails as soon as ctx ends. Opening a named pipe waits for its writer.
func OpenFile(ctx context.Context, path string) (*os.File, error) {
	return Await(ctx, func() (*os.File, error) { return os.Open(path) })
}

// InterruptibleReader returns a reader that fails as soon as ctx ends, even if r is blocked.
func InterruptibleReader(ctx context.Context, r io.Reader) io.Reader {
	return interruptibleReader{ctx, r}
}

type interruptibleReader struct {
	ctx context.Context
	r   io.Reader
}

func (r interruptibleReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil { // an abandoned read may still be running
		return 0, context.Cause(r.ctx)
	}
	buffer := make([]byte, len(p)) // an abandoned read must not write to p
	n, err := Await(r.ctx, func() (int, error) { return r.r.Read(buffer) })
	return copy(p, buffer[:n]), err
}
