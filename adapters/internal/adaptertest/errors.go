package adaptertest

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/onceline/onceline/broker"
)

// Errors collects the background errors of a connection, publisher or receiver.
type Errors struct {
	mu       sync.Mutex
	errs     []error
	reported chan error // not yet in errs
}

// WatchErrors collects the background errors of a handle until the test ends. Unlike with
// broker.WatchErrors, which calls its hook later, an error is visible as soon as it is reported.
func WatchErrors(t testing.TB, of interface{ As(any) bool }) *Errors {
	t.Helper()
	var monitor broker.HealthMonitor
	if !of.As(&monitor) {
		t.Fatalf("%T reports no background errors", of)
	}
	w := &Errors{reported: make(chan error, 10_000)}
	t.Cleanup(monitor.Notify(w.reported))
	return w
}

// Of returns the collected errors that match kind.
func (w *Errors) Of(kind error) []error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.reported) > 0 {
		w.errs = append(w.errs, <-w.reported)
	}
	return slices.DeleteFunc(slices.Clone(w.errs), func(err error) bool { return !errors.Is(err, kind) })
}

// Wait waits for an error that matches kind, and returns the first such error.
func (w *Errors) Wait(t testing.TB, kind error) error {
	t.Helper()
	Eventually(t, "a report of "+kind.Error(), func() bool { return len(w.Of(kind)) > 0 })
	return w.Of(kind)[0]
}
