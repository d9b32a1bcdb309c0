package driver_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// printConn implements only the publishing side of an adapter. For a complete adapter, see
// examples/ownadapter.
type printConn struct{ driver.Conn }

func (printConn) OpenPublisher(context.Context, string, broker.PublisherOptions) (driver.Publisher, error) {
	return printPublisher{}, nil
}

type printPublisher struct{}

func (printPublisher) Publish(_ context.Context, msgs []broker.Message, receipts []broker.Receipt) {
	for i, m := range msgs {
		fmt.Println("sending", m.ID)
		receipts[i].Verdict = broker.Stored
	}
}

func (printPublisher) Limits() broker.Limits       { return broker.Limits{Body: 8} }
func (printPublisher) As(any) bool                 { return false }
func (printPublisher) Close(context.Context) error { return nil }

// New validates each message, so an adapter receives only messages that are within its limits.
func Example() {
	ctx := context.Background()
	publisher, _ := driver.New(printConn{}).OpenPublisher(ctx, "orders")
	defer publisher.Close(ctx)
	_, err := publisher.Publish(ctx, broker.Message{ID: "small"}, broker.Message{ID: "large", Body: make([]byte, 9)})
	fmt.Println(errors.Is(err, broker.ErrTooLarge))
	// Output:
	// sending small
	// true
}
