package chaos

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/onceline/onceline/localstack"
)

// startTesting starts a broker in the state that it has while the publish command runs.
func startTesting(t *testing.T, name string) localstack.Emulator {
	stack, err := localstack.Start(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stack.Close(context.Background()) })
	c, err := Start(1, func(Event) {}, stack.Emulators()...)
	if err != nil {
		t.Fatal(err)
	}
	c.paused.Store(true) // no scheduled events
	sup := newSupervisor(c, Test{Output: t.Output()})
	c.setTesting(true)
	sup.setPublishing(true)
	return stack.Emulator(name)
}

func TestNewKafkaGroupReceivesABatchWithOneCopy(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	e := startTesting(t, localstack.KafkaName)
	connect := func(options ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(e.Address()), kgo.MetadataMinAge(10*time.Millisecond))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		return cl
	}
	producer := connect(kgo.DisableIdempotentWrite(), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"), kgo.ManualFlushing())
	for _, value := range []string{"a", "b", "c"} {
		producer.Produce(ctx, kgo.KeyStringRecord("key", value), nil)
	}
	if err := producer.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	consumer := connect(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	var got []string
	for len(got) < 4 && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if want := []string{"a", "a", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("received %v, want %v", got, want)
	}
}

func TestDeliveryLimitDropsTheOptionalKills(t *testing.T) {
	for _, c := range []struct {
		limit                    int
		paused, dropped, unaimed bool
	}{
		{limit: 6, paused: true},
		{limit: 5, paused: true, dropped: true},
		{limit: 5},
		{limit: 4, dropped: true, unaimed: true},
	} {
		sup := newSupervisor(new(Chaos), Test{Output: t.Output()})
		sup.done, sup.paused = []Kind{KillInHandler}, c.paused
		if sup.limitKills(c.limit); (len(sup.plan) == 2) != c.dropped || sup.unaimed != c.unaimed {
			t.Errorf("%+v: unaimed is %v, and the plan is %v", c, sup.unaimed, sup.plan)
		}
	}
}

func TestSlowServiceKeepsTheOpeningKills(t *testing.T) {
	sup := newSupervisor(new(Chaos), Test{Output: t.Output()})
	planned := len(sup.plan)
	if sup.shortenPlan(); len(sup.plan) == planned || !slices.Equal(sup.plan[:len(openingKills)], openingKills) {
		t.Errorf("the plan is %v", sup.plan)
	}
}
