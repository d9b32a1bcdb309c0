package kafka

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

func TestPublishToARecreatedTopic(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]broker.PublisherOption{"at least once": nil, "at most once": {broker.PublishAtMostOnce()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := cluster(t, 1)
			conn := dial(t, c)
			old := at.OpenPublisher(t, conn, "t", opts...)
			at.Publish(t, old, messages(1, 0)...)
			recreate(t, c)
			at.Publish(t, at.OpenPublisher(t, conn, "t", opts...), messages(1, 1)...) // at the first attempt
			recreate(t, c)
			publishes(t, old)
		})
	}
}

func TestTransactorPublishesToARecreatedTopic(t *testing.T) {
	t.Parallel()
	c, _ := cluster(t, 1)
	x, err := broker.OpenTransactor(at.Context(t, at.Timeout), dial(t, c), "x")
	if err != nil {
		t.Fatal(err)
	}
	for round := range 2 {
		at.Eventually(t, "a transaction is committed", func() bool {
			tx := begin(t, x)
			if _, err := tx.Publish(at.Context(t, at.Timeout), "t", messages(1, round)...); err != nil {
				_ = tx.Abort(at.Context(t, at.Timeout))
				return false
			}
			commitTx(t, tx, broker.Confirmed)
			return true
		})
		recreate(t, c)
	}
}

func TestPublishAfterAFailedInitProducerID(t *testing.T) {
	t.Parallel()
	for _, why := range []*kerr.Error{kerr.UnknownServerError, kerr.ClusterAuthorizationFailed} {
		t.Run(why.Message, func(t *testing.T) {
			t.Parallel()
			c, _ := cluster(t, 1)
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: why, TopLevel: true})
			p := at.OpenPublisher(t, dial(t, c), "t")
			if _, err := p.Publish(at.Context(t, at.Timeout), messages(1, 0)...); err == nil {
				t.Fatal("the fault had no effect")
			}
			at.Publish(t, p, messages(1, 1)...)
		})
	}
}

// franz-go keeps an UNKNOWN_SERVER_ERROR in place of its producer ID, so the transactor
// needs a new client. That one must not fence a successor.
func TestTransactorAfterAFailedInitProducerID(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"recovers", "recovers after more failures", "leaves a successor alone"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := cluster(t, 1)
			ctx, conn := at.Context(t, at.Timeout), dial(t, c)
			open := func() broker.Transactor {
				x, err := broker.OpenTransactor(ctx, conn, "x")
				if err != nil {
					t.Fatal(err)
				}
				return x
			}
			x := open()
			tx := begin(t, x)
			publishIn(t, tx, "t", messages(1, 0)...)
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.UnknownProducerID})
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.EndTxn}, TopLevel: true, Err: kerr.InvalidProducerIDMapping}) // the client then requests a new epoch
			_, _ = tx.Publish(ctx, "t", messages(1, 2)...)
			outage := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, TopLevel: true, Count: -1})
			_ = tx.Abort(ctx)
			if _, err := x.Begin(ctx); !errors.Is(err, broker.ErrUnavailable) || errors.Is(err, broker.ErrFenced) {
				t.Fatalf("begin during the outage: %v", err)
			}
			outage.Remove()
			switch name {
			case "recovers after more failures": // of the new client's request
				c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, TopLevel: true, When: func(req kmsg.Request) bool {
					return req.(*kmsg.InitProducerIDRequest).ProducerID < 0
				}})
				_, err := x.Begin(ctx)
				at.WantErr(t, err, broker.ErrUnavailable)
			case "leaves a successor alone":
				old := x
				x = open()
				// Kafka refuses a replaced holder's epoch (KAF-F-27); kfake accepts it.
				c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, TopLevel: true, Err: kerr.ProducerFenced, When: func(req kmsg.Request) bool {
					return req.(*kmsg.InitProducerIDRequest).ProducerID >= 0
				}})
				_, err := old.Begin(ctx)
				at.WantErr(t, err, broker.ErrFenced)
			}
			tx = begin(t, x)
			publishIn(t, tx, "t", messages(1, 1)...)
			commitTx(t, tx, broker.Confirmed)
			wantIDs(t, at.OpenReceiver(t, conn, "t/g"), "m-1")
		})
	}
}

func recreate(t *testing.T, c *kfake.Cluster) {
	t.Helper()
	if err := c.DeleteTopic("t"); err != nil {
		t.Fatal(err)
	}
	if err := c.CreateTopic("t", 1, nil); err != nil {
		t.Fatal(err)
	}
}

// publishes retries until p has stored a message.
func publishes(t *testing.T, p broker.Publisher) {
	t.Helper()
	at.Eventually(t, "a message is stored", func() bool {
		_, err := p.Publish(at.Context(t, at.Timeout), broker.Message{ID: "again"})
		return err == nil
	})
}
