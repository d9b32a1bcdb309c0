package rabbitmq

import (
	"context"
	"testing"

	"github.com/onceline/onceline/broker"
)

// What a Close has no time for is done behind it: its consumer keeps neither messages
// nor its turn.
func TestCloseGoesOnWithoutItsCaller(t *testing.T) {
	t.Parallel()
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, opts := range [][]Option{nil, {Window(10)}} {
		c := emulate(t).dial(t, opts...)
		e := entity(t, c, func(e *broker.Entity) { e.Ordered = opts != nil })
		publish(t, publisherOf(t, c, e.Topic), messages(1, 0)...)
		for range 10 {
			r, err := c.OpenReceiver(t.Context(), e.Subscription)
			if err != nil {
				t.Fatal(err)
			}
			receive(t, r, 1)
			_ = r.Close(gone)
		}
	}
}
