// Package logtest captures the warnings that code writes with slog's default logger.
package logtest

import (
	"log"
	"strings"
	"sync"
	"testing"
)

// Log collects the output of the default logger.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

// Capture redirects the default logger until the test ends. The test must not be parallel.
func Capture(t testing.TB) *Log {
	l, previous := &Log{}, log.Writer()
	log.SetOutput(l)
	t.Cleanup(func() { log.SetOutput(previous) })
	return l
}

// Write implements [io.Writer].
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// Take returns what was logged since the last call.
func (l *Log) Take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}
