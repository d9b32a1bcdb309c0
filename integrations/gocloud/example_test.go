package gocloud_test

import (
	"context"
	"fmt"
	"os"

	"gocloud.dev/pubsub"

	_ "github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/broker"
	_ "github.com/onceline/onceline/integrations/gocloud"
)

// This example sends and receives a message through gocloud's pubsub API. The variable
// ONCELINE_URL selects the broker.
func Example() {
	ctx := context.Background()
	check(os.Setenv("ONCELINE_URL", "mem://shop"))
	conn, err := broker.Open(ctx, os.Getenv("ONCELINE_URL"))
	check(err)
	defer conn.Close(ctx)
	check(conn.Ensure(ctx, broker.Entity{Topic: "orders", Group: "billing"}))

	topic, err := pubsub.OpenTopic(ctx, "onceline://orders?id_name=id")
	check(err)
	defer topic.Shutdown(ctx)
	subscription, err := pubsub.OpenSubscription(ctx, "onceline://orders?group=billing&id_name=id")
	check(err)
	defer subscription.Shutdown(ctx)

	check(topic.Send(ctx, &pubsub.Message{Body: []byte("42 EUR"), Metadata: map[string]string{"id": "order-17"}}))
	m, err := subscription.Receive(ctx)
	check(err)
	fmt.Printf("%s: %s\n", m.LoggableID, m.Body)
	m.Ack()
	// Output: order-17: 42 EUR
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
