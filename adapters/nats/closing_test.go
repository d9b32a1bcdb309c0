package nats

import (
	"context"
	"fmt"
	"testing"
)

func TestCloseInNoTimeUnsubscribes(t *testing.T) {
	t.Parallel()
	c, e, p, _ := ends(t)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	before := client(t, c).NumSubscriptions()
	for round := range 12 {
		r := receiverOf(t, c, e.Subscription)
		publish(t, p, message(fmt.Sprint(round)))
		ack(t, *receiveOne(t, r))
		_ = r.Close(gone)
	}
	until(t, "the end of their subscriptions", func() bool { return client(t, c).NumSubscriptions() == before })
}
