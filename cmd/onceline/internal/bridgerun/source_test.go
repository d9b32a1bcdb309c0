package bridgerun

import (
	"context"
	"io"
	"testing"
	"time"

	_ "github.com/onceline/onceline/adapters/rabbitmq"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
	"github.com/onceline/onceline/localstack"
)

// RabbitMQ's count omits a message that reaches the bridge's receiver just after --wait.
func TestDrainMovesAMessageThatItsOwnReceiverHolds(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	stack, err := localstack.Start(ctx, localstack.RabbitMQName)
	must(err)
	defer stack.Close(context.Background())

	url := stack.URL(localstack.RabbitMQName)
	f := &Options{From: url, FromTopic: "orders", Group: "app", To: url, Topic: "copies", Ensure: true, Drain: true, Wait: 10 * time.Millisecond}
	f.fillDefaults()
	s, err := f.open(ctx, cli.NewWriter(t.Output()))
	defer s.close()
	must(err)
	must(s.farConn.Ensure(ctx, broker.Entity{Topic: "copies", Group: "app"}))

	orders, err := s.fromConn.OpenPublisher(ctx, "orders")
	must(err)
	_, err = orders.Publish(ctx, broker.Message{ID: "late"})
	must(err)
	_, err = s.rcv.Receive(ctx, 1)
	must(err)

	m := &mover{f: f, resources: s, numbers: cli.NewWriter(io.Discard)}
	must(m.run(ctx, false))
	if stats := m.engine.Stats(); stats.Moved() != 1 {
		t.Errorf("%v; want one moved message", stats)
	}
}
