package pipeline_test

import (
	"context"
	"database/sql"
	"testing"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/pipeline"
)

// NATS compares IDs across a stream, so it reports an output with its input's ID as a duplicate.
func TestOutputWithItsInputsIDReachesAnotherTopicOfTheStream(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	server, err := localstack.StartNATS(ctx)
	check(err)
	t.Cleanup(func() { check(server.Close(context.Background())) })
	client, err := natsgo.Connect(server.URL())
	check(err)
	defer client.Close()
	js, err := jetstream.New(client)
	check(err)
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "SHOP", Subjects: []string{"shop.>"}})
	check(err)

	conn := open(t, server.URL())
	check(conn.Ensure(ctx, broker.Entity{Topic: "shop.invoices", Subscription: "SHOP/mail"}))
	orders, err := conn.OpenPublisher(ctx, "shop.orders")
	check(err)
	order := broker.Message{ID: "order-1", Body: []byte("order")}
	_, err = orders.Publish(ctx, order)
	check(err)

	input := newLog("p")
	input.add("p", order)
	invoice := pipeline.Operator{Process: func(_ context.Context, in *pipeline.Input, out *pipeline.Out) error {
		out.Emit("shop.invoices", broker.Message{ID: in.ID, Body: []byte("invoice")})
		return nil
	}}
	store := openStore(t, file(t))
	r := start(t, pipeline.Config[*sql.Tx]{Store: store, Sources: []pipeline.Source{input.source("in")}, Operator: invoice,
		Sink: pipeline.Outbox[*sql.Tx](store, dedup.OutboxOptions{}), Options: options()})
	r.processed(t, 1)
	check(r.stop(t))

	invoices, err := conn.OpenPublisher(ctx, "shop.invoices")
	check(err)
	relaying, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- dedup.NewRelay(store, "shop.invoices", invoices, dedup.RelayOptions{}).Run(relaying) }()
	defer func() {
		stop()
		check(<-done)
	}()

	if got := received(t, conn, "SHOP/mail", 1); len(got) != 1 || got[0].ID != order.ID || string(got[0].Body) != "invoice" {
		t.Errorf("got %+v, want one invoice with the order's ID", got)
	}
}
