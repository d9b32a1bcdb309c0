// Package sqs is an in-process emulator of Amazon SQS for tests and development. It
// implements all 23 operations of the JSON protocol, and on the same port the part of
// SNS that delivers to queues. It keeps its state in memory. Each rule cites its source
// in docs/evidence/facts.md.
//
//	s := sqs.New()
//	go s.Serve(listener)
//	defer s.Close(ctx)
//
// Set an SDK's base endpoint to the listener's address, with any credentials. A [Server]
// is also an http.Handler, and [Server.Transport] reaches it without a network. Each
// region and account has its own queues and topics.
//
// Leases, delays, retention, the dedup window and long polls follow [Server.Clock], which
// a test can advance. The emulator also runs inside testing/synctest. [Server.Faults]
// injects faults, and [Server.Restrict] denies operations.
//
// The emulator throttles only with [Quotas]. It does not verify signatures or
// encrypt. Its STS issues temporary credentials, which expire. Its standard
// queues reorder or duplicate messages (SQS-F-25) only if a [fault.Deviator]
// selects that. Its message counts are exact, not approximate.
// docs/reference/emulators.md lists the SNS operations, faults and error
// codes.
package sqs
