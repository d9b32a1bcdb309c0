// Package sqlite is the embedded store of package dedup. It needs no server and no cgo. It keeps
// markers, positions, call records, outboxes and checkpoints in the file that your effects write to.
//
// Importing it registers sqlite:// for [dedup.Open], which is the simplest way to use it. For the
// store's own type and options:
//
//	store, err := sqlite.Open(ctx, "orders.db", sqlite.Options{}) // creates or upgrades the tables
//	defer dedup.StartMaintenance(dedup.MaintenanceOptions{}, store).Stop()
//	inbox := dedup.New(store, "orders/billing", dedup.Options{})
//
// Use [Store.DB] for your own tables, but inside an effect only the transaction that it is given.
//
// SQLite has one writer at a time, and each commit is synced to disk, so batches are much faster
// than single messages. See docs/reference/stores.md for settings and upgrades.
package sqlite
