package library_test

import (
	"context"
	"fmt"
	"log"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/conformance/library"
)

// client is the library under test, a typical in-house wrapper of NATS JetStream.
type client struct {
	js       jetstream.JetStream
	endpoint library.Endpoint
}

func open(_ context.Context, e library.Endpoint) (library.Client, error) {
	conn, err := nats.Connect(e.Address, nats.RetryOnFailedConnect(true))
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	return client{js, e}, err
}

func (c client) Publish(ctx context.Context, id string, body []byte) error {
	_, err := c.js.Publish(ctx, c.endpoint.Topic, body, jetstream.WithMsgID(id))
	return err
}

func (c client) Subscribe(ctx context.Context, handle func(body []byte) error) error {
	consumer, err := c.js.Consumer(ctx, c.endpoint.Topic, c.endpoint.Subscription)
	if err != nil {
		return err
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		_ = handle(m.Data()) // the bug: a failed message is acked too
		_ = m.Ack()
	})
	if err != nil {
		return err
	}
	<-ctx.Done()
	consuming.Drain()
	<-consuming.Closed()
	return nil
}

func (c client) Close() error {
	c.js.Conn().Close()
	return nil
}

// This example runs two tests on a wrapper that acks failed messages. The first test detects
// the loss.
func Example() {
	wrapper := library.Library{Broker: "nats", Open: open}
	results, err := library.Run(context.Background(), wrapper, "consume.failure", "consume.first-start")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Print(results)
	// Output:
	// consume.failure      may lose  1 of 1 published message never handled
	// consume.first-start  safe      3 of 3 published messages handled once
}
