// Package stream is an in-process emulator of one RabbitMQ node's stream protocol.
//
// It supports publishing, subscriptions with credit, stored offsets, retention and the
// single active consumer. It has no super streams, server-side filters or TLS. It follows
// these rules of the real broker:
//
//   - Only a publisher's highest publishing ID is kept. A lower one is confirmed and
//     dropped (RMS-F-01 to RMS-F-03). The IDs survive a restart, for the newest 255
//     publishers (RMS-F-05 to RMS-F-07).
//   - Storing a consumer offset uses up an offset in the log, so message
//     offsets have gaps. Any client may store any offset (RMS-F-08, RMS-F-12 to
//     RMS-F-14).
//   - A chunk is delivered whole, including messages before the requested offset
//     (RMS-F-15). Each publish frame makes its own chunk here; the broker may merge them.
//   - The next consumer of a group becomes active when the last one leaves (RMS-F-16).
//
// # Faults
//
// [Server.Faults] selects commands by class:
//
//	Publish  Publish, with PublishConfirm as its response
//	Receive  Credit and Subscribe; a lost Deliver also cuts the connection
//	Settle   StoreOffset, which has no response, and QueryOffset
//	Admin    Subscribe and the rest, except the handshake, Heartbeat, Close and ConsumerUpdate
//
// Fault.API selects any command by its name in the protocol specification. Fault.Match is
// a stream's name. Fault.Code is a response code; zero means 15, internal error.
package stream
