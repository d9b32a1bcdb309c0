package nats

import (
	"testing"
	"testing/synctest"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

// Receive starts the pulls of several partitions, and then collects one after another. Only the
// scheduler decides whether Close comes in between, so the test starts the pulls itself.
func TestCloseReleasesTheMessagesOfPullsThatWereNotCollected(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, connect func() broker.Conn) {
		c := connect()
		e := entity(t, orderedIn(4), func(e *broker.Entity) { e.Lease = time.Hour })
		at.Ensure(t, c, e)
		m := at.Message("m")
		m.Key = "k"
		at.Publish(t, at.OpenPublisher(t, c, e.Topic), m)

		opened, err := connOf(t, c).OpenReceiver(t.Context(), e.Subscription, broker.ReceiverOptions{})
		at.WantErr(t, err, nil)
		for _, r := range opened.(*partitionedReceiver).all {
			r.startPull(t.Context())
		}
		synctest.Wait()
		at.Close(t, opened)

		if d := at.ReceiveOne(t, at.OpenReceiver(t, c, e.Subscription)); d.ID != m.ID {
			t.Errorf("got %q, want %q", d.ID, m.ID)
		}
	})
}
