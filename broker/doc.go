// Package broker is one API to publish, receive and settle messages on any of the
// supported brokers. Import an adapter for its side effect and open it by URL:
//
//	conn, err := broker.Open(ctx, "nats://127.0.0.1:4222")
//	billing := broker.Entity{Topic: "orders", Group: "billing", DeadLetter: "orders-dead"}
//	err = conn.Ensure(ctx, billing)
//
//	pub, err := conn.OpenPublisher(ctx, "orders")
//	receipts, err := pub.Publish(ctx, broker.Message{ID: "order-17", Body: body})
//
//	rcv, err := broker.Subscribe(ctx, conn, billing)
//	err = broker.Consume(ctx, rcv, handle, broker.ConsumeOptions{
//		HandlerTimeout: 30 * time.Second,
//		MaxAttempts:    10,
//		Backoff:        broker.Backoff{Min: 2 * time.Second, Max: 5 * time.Minute, NoJitter: true},
//	})
//
// Every call reports the broker's actual response. A publish returns a [Receipt] for each
// message, and a settle (ack, nack, extend or dead-letter) returns an [Outcome]. If the
// response is lost, the result is Unknown, never a guess. Retry an Unknown publish with the
// same [Message.ID]. That is the dedup ID, by which brokers and inboxes recognize a copy.
//
//   - [Retry] repeats a publish while that is safe, and [Batcher] batches concurrent ones.
//   - [Consume] runs handlers, extends leases, retries and keeps the order of each key.
//   - [JSONHandler], [BatchHandler] and [Chain] build handlers.
//   - [Require] fails at start-up if the broker lacks a guarantee that you depend on.
//   - [Process] joins acks and publishes in one transaction, where the broker can.
//   - [HealthOf] and [WatchErrors] report connection trouble.
//
// Delivery is at least once. For exactly-once effects in a SQL database, start with package
// [github.com/onceline/onceline], which is built on this one, or use an inbox from package dedup.
// See publish.md and consume.md in docs/reference for the details.
//
// This package depends on no other module.
package broker
