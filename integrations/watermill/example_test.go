package watermill_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/dedup"
	_ "github.com/onceline/onceline/dedup/sqlite"
	oncelinewm "github.com/onceline/onceline/integrations/watermill"
)

// This example runs a Watermill router with the Inbox middleware. An order that is published
// twice creates one invoice.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "shop")
	check(err)
	defer os.RemoveAll(dir)
	db, err := dedup.Open(ctx, "sqlite://"+filepath.Join(dir, "shop.db"), dedup.OpenOptions{})
	check(err)
	defer db.Close()
	_, err = db.SQL.Exec("CREATE TABLE invoices (order_id TEXT)")
	check(err)
	conn := memory.New().Conn() // a real service calls broker.Open
	defer conn.Close(ctx)
	router, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	check(err)

	publisher := oncelinewm.NewPublisher(conn, oncelinewm.PublisherConfig{})
	subscriber, err := oncelinewm.NewSubscriber(conn, oncelinewm.SubscriberConfig{Group: "billing"})
	check(err)
	check(subscriber.SubscribeInitialize("orders")) // creates the topic and the group
	defer publisher.Close()

	bill := func(msg *message.Message) error {
		tx := oncelinewm.Tx[*sql.Tx](msg.Context())
		_, err := tx.ExecContext(msg.Context(), "INSERT INTO invoices (order_id) VALUES (?)", msg.UUID)
		return err
	}
	handler := router.AddConsumerHandler("billing", "orders", subscriber, bill)
	handler.AddMiddleware(oncelinewm.Inbox(dedup.New(db, "orders/billing", dedup.Options{})))

	// The subscriber delivers the next message only after an ack. So both copies of the order
	// have been handled when the last message arrives.
	running, stop := context.WithCancel(ctx)
	defer stop()
	router.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(msg *message.Message) {
		if msg.UUID == "last" {
			stop()
		}
	}))
	for _, uuid := range []string{"order-17", "order-17", "last"} {
		check(publisher.Publish("orders", message.NewMessage(uuid, []byte("42 EUR"))))
	}
	check(router.Run(running))
	check(subscriber.Close())

	var invoices int
	check(db.SQL.QueryRow("SELECT count(*) FROM invoices WHERE order_id = 'order-17'").Scan(&invoices))
	fmt.Println("invoices:", invoices)
	// Output: invoices: 1
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
