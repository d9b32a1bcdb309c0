package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/bubbletest"
)

// The SDK replaces the epoch in mid-transaction, which aborts the earlier outputs (KAF-F-704).
func TestTxnCannotCommitAfterEpochChange(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, broker.Transaction) error{
		"Commit": func(t *testing.T, tx broker.Transaction) error { return commitTx(t, tx, broker.LeaseLost) },
		"Prepare": func(t *testing.T, tx broker.Transaction) error {
			_, err := tx.Prepare(t.Context())
			if err := tx.Abort(t.Context()); err != nil {
				t.Error(err)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				c, network := virtualCluster(t)
				conn := dial(t, c, network)
				x, err := broker.OpenTransactor(t.Context(), conn, "x")
				if err != nil {
					t.Fatal(err)
				}
				defer at.Close(t, x)
				tx := begin(t, x)
				publishIn(t, tx, "t", messages(1, 0)...)
				c.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
					topic, resp := r.(*kmsg.ProduceRequest).Topics[0], r.ResponseKind().(*kmsg.ProduceResponse)
					resp.Topics = []kmsg.ProduceResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID,
						Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.InvalidProducerEpoch.Code, LogStartOffset: 100}}}}
					return resp, nil, true
				})
				publishIn(t, tx, "t", messages(1, 1)...)
				at.WantErr(t, end(t, tx), broker.ErrAborted)

				tx = begin(t, x)
				publishIn(t, tx, "t", messages(1, 2)...)
				commitTx(t, tx, broker.Confirmed)
				if d := at.ReceiveOne(t, at.OpenReceiver(t, conn, "t/g")); d.ID != messages(1, 2)[0].ID {
					t.Errorf("received %s, which was aborted", d.ID)
				}
			})
		})
	}
}
