// Effects is the program of docs/guides/exactly-once-effects.md. It sends two orders through
// an outbox, a broker and an inbox. One message is delivered twice, and each order is billed
// once. The database must be new.
//
//	effects sqlite://shop.db nats://127.0.0.1:4222
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	_ "github.com/onceline/onceline/adapters/nats"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	_ "github.com/onceline/onceline/dedup/postgres"
	_ "github.com/onceline/onceline/dedup/sqlite"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: effects DATABASE_URL BROKER_URL")
	}
	fmt.Println(run(context.Background(), os.Args[1], os.Args[2]), "invoices")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// run places and bills the orders, and returns the number of invoices.
func run(ctx context.Context, databaseURL, brokerURL string) (invoices int) {
	store, err := dedup.Open(ctx, databaseURL, dedup.OpenOptions{})
	check(err)
	defer store.Close()
	_, err = store.SQL.ExecContext(ctx, "CREATE TABLE orders (id VARCHAR(64) PRIMARY KEY)")
	check(err)
	_, err = store.SQL.ExecContext(ctx, "CREATE TABLE invoices (order_id VARCHAR(64))")
	check(err)

	conn, err := broker.Open(ctx, brokerURL)
	check(err)
	defer conn.Close(context.Background())
	billing := broker.Entity{Topic: "orders", Group: "billing", DeadLetter: "orders-dead", Ordered: true}
	check(conn.Ensure(ctx, billing))
	receiver, err := broker.Subscribe(ctx, conn, billing)
	check(err)

	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	publisher, err := conn.OpenPublisher(ctx, "orders")
	check(err)
	relay := dedup.NewRelay(store, "orders", publisher, dedup.RelayOptions{})
	outbox := dedup.NewOutbox(store, "orders", dedup.OutboxOptions{Wake: relay.Wake})
	running.Go(func() { check(relay.Run(ctx)) })

	// Simulate a duplicate, which a relay sends if it crashes between publishing a message and
	// deleting its row. Setting Message.Copy stops the broker from dropping it.
	_, err = publisher.Publish(ctx, broker.Message{ID: "order-1:placed:v1", Copy: "2", Key: "customer-7", Body: []byte("order-1")})
	check(err)
	check(placeOrder(ctx, outbox, "order-1", "customer-7"))
	check(remind(ctx, store, "order-1"))
	check(placeOrder(ctx, outbox, "order-2", "customer-7"))
	running.Go(func() { check(bill(ctx, store, receiver)) })

	// The messages of a key stay in order, so the second order is billed last.
	for last := ""; last != "order-2"; time.Sleep(10 * time.Millisecond) {
		check(store.SQL.QueryRowContext(ctx, "SELECT count(*), coalesce(max(order_id), '') FROM invoices").Scan(&invoices, &last))
	}
	return invoices
}

// placeOrder commits an order and its message together.
func placeOrder(ctx context.Context, outbox *dedup.Outbox[*sql.Tx], order, customer string) error {
	id, err := dedup.JoinID(1, order, "placed") // "order-1:placed:v1"
	if err != nil {
		return err
	}
	return outbox.InTx(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id) VALUES ($1)", order); err != nil {
			return err
		}
		return outbox.AddTx(ctx, tx, broker.Message{ID: id, Key: customer, Body: []byte(order)})
	})
}

// bill writes one invoice for each order, until ctx ends.
func bill(ctx context.Context, store *dedup.DB, receiver broker.Receiver) error {
	inbox := dedup.New(store, "orders/billing", dedup.Options{})
	handler := dedup.Handler(inbox, func(ctx context.Context, tx *sql.Tx, d *broker.Delivery) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO invoices (order_id) VALUES ($1)", string(d.Body))
		return err
	})
	return broker.Consume(ctx, receiver, handler, broker.ConsumeOptions{MaxAttempts: 10})
}

// remind stores a message that the relay of the topic "reminders" publishes in three days.
func remind(ctx context.Context, store *dedup.DB, order string) error {
	reminders := dedup.NewOutbox(store, "reminders", dedup.OutboxOptions{})
	return reminders.InTx(ctx, func(tx *sql.Tx) error {
		return reminders.AddTx(ctx, tx, broker.Message{ID: order + ":reminder", NotBefore: time.Now().Add(72 * time.Hour)})
	})
}
