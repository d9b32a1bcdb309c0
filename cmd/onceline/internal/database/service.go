package database

import (
	"context"
	"fmt"
	"time"

	"github.com/onceline/onceline/dedup/audit"
)

// OpenService opens the database of a service, and adds no table to it. flag is the name of the flag
// that has the address. window is that of the markers that the caller writes.
func OpenService(ctx context.Context, flag, address string, window time.Duration) (*Outbox, error) {
	ignore := func(error) {} // Open logs the warning
	if kind, path, err := locate(address, ignore); err == nil && kind == audit.SQLite && lacksFailedTable(ctx, path) {
		return nil, fmt.Errorf("%s: %w", flag, errNoService)
	}
	return Open(ctx, flag, address, "", false, 1, window)
}
