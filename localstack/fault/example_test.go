package fault_test

import (
	"context"
	"fmt"
	"log"
	"time"

	_ "github.com/onceline/onceline/adapters/nats"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/localstack/fault"
	"github.com/onceline/onceline/localstack/nats"
)

// This example injects a fault that drops the response to a publish. The message is already
// stored, so the retry's verdict is Duplicate.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	server, err := nats.Start(ctx)
	check(err)
	defer server.Close(ctx)
	conn, err := broker.Open(ctx, server.URL())
	check(err)
	defer conn.Close(ctx)
	check(conn.Ensure(ctx, broker.Entity{Topic: "orders"}))
	publisher, err := conn.OpenPublisher(ctx, "orders")
	check(err)

	check(server.Inject(fault.Fault{Op: fault.Publish, Kind: fault.LoseResponse, Cut: true, Times: 1}).Err())
	receipts, err := broker.Retry(publisher, broker.RetryPolicy{}).Publish(ctx, broker.Message{ID: "order-17"})
	check(err)
	fmt.Println(receipts[0].Verdict)
	// Output: Duplicate
}
