// Package warn logs an emulator's warnings with slog's default logger.
package warn

import (
	"log/slog"
	"sync"
)

// Once logs each distinct warning one time. Its zero value is ready, and its methods are safe
// for concurrent use.
type Once struct{ logged sync.Map }

// Log logs message with slog's key-value arguments, unless it has logged that message before.
func (o *Once) Log(message string, args ...any) {
	if _, repeated := o.logged.LoadOrStore(message, nil); !repeated {
		slog.Warn(message, args...)
	}
}

// Ignored warns that the broker's emulator accepts a setting but doesn't apply it. Only the
// first entity that has the setting is logged.
func (o *Once) Ignored(broker, setting, entity string) {
	o.Log("the "+broker+" emulator accepts "+setting+", but doesn't apply it", "entity", entity)
}
