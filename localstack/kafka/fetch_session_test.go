package kafka_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/localstack/kafka"
	"github.com/onceline/onceline/localstack/memnet"
)

// fetchLimit calls exceeded once a client has sent over 100 fetches.
type fetchLimit struct {
	fetches  atomic.Int32
	exceeded context.CancelFunc
}

func (l *fetchLimit) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	if key == kmsg.Fetch.Int16() && l.fetches.Add(1) > 100 {
		l.exceeded()
	}
}

// A consumer that has no fetch in flight doesn't notice the restart, and continues its fetch
// session on a new connection.
func TestConsumerContinuesAfterARestartBetweenFetches(t *testing.T) {
	var network memnet.Network
	e := start(t, kafka.Topics(1, "a", "b"), kafka.Network(&network))
	dialer := kgo.Dialer(network.DialContext)
	produceTwo := func(topic string) {
		must(t, connect(t, e, dialer).ProduceSync(t.Context(), &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic}).FirstErr())
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	produceTwo("a")
	limit := &fetchLimit{exceeded: cancel}
	consumer := connect(t, e, dialer, kgo.WithHooks(limit), kgo.ConsumeTopics("a", "b"))
	must(t, consumer.PollRecords(ctx, 1).Err()) // the second record holds back the next fetch
	must(t, e.Restart(ctx))
	produceTwo("b")
	must(t, consumer.PollRecords(ctx, 1).Err())
	if n := consumer.PollFetches(ctx).NumRecords(); n != 2 {
		t.Errorf("got %d of 2 records in %d fetches", n, limit.fetches.Load())
	}
}

func TestClientDoesNotGetAnotherFetchSessionAfterAKill(t *testing.T) {
	e := start(t, kafka.Topics(1, "t"))
	fetch := func(cl *kgo.Client, id, epoch int32) (int32, error) {
		req := kmsg.NewPtrFetchRequest()
		req.SessionID, req.SessionEpoch = id, epoch
		resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
		must(t, err)
		return resp.SessionID, kerr.ErrorForCode(resp.ErrorCode)
	}
	openSession := func() int32 {
		cl := connect(t, e)
		id, err := fetch(cl, 0, 0)
		must(t, err)
		_, err = fetch(cl, id, 1)
		must(t, err)
		return id
	}
	id := openSession()
	must(t, e.Kill(t.Context()))
	openSession() // kfake gives this session the same ID
	if _, err := fetch(connect(t, e), id, 2); !errors.Is(err, kerr.FetchSessionIDNotFound) {
		t.Errorf("got %v, want FETCH_SESSION_ID_NOT_FOUND", err)
	}
}
