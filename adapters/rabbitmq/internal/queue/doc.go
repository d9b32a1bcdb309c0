// Package queue is the RabbitMQ adapter for quorum and classic queues, over
// AMQP 0-9-1.
//
// A conn has two clients, one to publish and one to consume. Each client
// reconnects, and each of its connections is a session. A publisher sends
// through a sender, which has one channel in confirm mode.
//
// A receiver has one channel, and consumes from it in one of three modes:
//
//   - Under broker.Consume, a flow keeps consumers open, and adds or cancels
//     them to follow the caller's prefetch limit (flow*.go).
//   - A direct Receive starts a consumer and cancels it again (fetch.go).
//   - With Window, Ordered or an auto-delete queue, one standing consumer with
//     a fixed prefetch count serves both kinds of caller instead (prefetch.go).
package queue
