package bridgerun

import (
	"context"
	"fmt"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/internal/cli"
)

// reopenableReceiver is the source's receiver. A drain can replace it between two runs of the
// engine, which keeps its counters and the messages that it remembers.
type reopenableReceiver struct {
	broker.Receiver
	isClosed bool
}

// subscribe opens the source's receiver.
func (s *resources) subscribe(ctx context.Context, f *Options) error {
	r, err := broker.Subscribe(ctx, s.fromConn, f.sourceEntity(), f.IDs.ReceiverOptions(f.From)...)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	s.rcv = reopenableReceiver{Receiver: r}
	s.closeLater("--from", r.Close) // commits the settled messages, and releases the rest
	return nil
}

// unsubscribe closes the source's receiver.
func (s *resources) unsubscribe(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cli.CloseTimeout)
	defer cancel()
	_ = s.rcv.Close(ctx) // resources.close reports the error
	s.rcv.isClosed = true
}
