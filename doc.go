// Package onceline runs a service whose events take effect exactly once, on any supported broker
// and SQL database.
//
// [Open] a [Service], declare its topics with [NewTopic], add handlers with [Topic.Handle], and
// call [Service.Run]. Four rules then hold on every broker:
//
//  1. [Topic.Publish] is part of your transaction. The event is sent if, and only if, that commits.
//  2. A handler's transaction commits once for each event ID, however often the event arrives.
//  3. If a handler fails, the event moves to a table, from which any replica retries it. Only the
//     later events of its key wait.
//  4. After the last attempt, the event stays in that table as one of the [DeadLetters].
//
// The package links no adapter and no database driver. Import the ones that your URLs need:
//
//	import (
//		_ "github.com/onceline/onceline/adapters/nats"
//		_ "github.com/onceline/onceline/dedup/postgres"
//	)
//
// Metrics and traces go to OpenTelemetry's global providers. Packages broker and dedup have the
// parts from which this package is built. docs/reference/service.md has the details and limits.
package onceline
