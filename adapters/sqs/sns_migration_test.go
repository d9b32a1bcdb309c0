package sqs

import (
	"sync"
	"testing"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

func TestEnsureWarnsIfProgramsDisagreeOnFanOut(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		billing := broker.Entity{Topic: "shop.orders", Group: "billing", DeadLetter: "dead", Ordered: ordered}

		inCloud(t, func(t *testing.T, s cloud) { // the parameter is added
			at.WantEnsureWarnings(t, s.dial(""), billing)
			at.WantEnsureWarnings(t, s.dial("fanout=sns"), billing, "use the queue shop-orders")
			if err := s.dial("").Delete(t.Context(), billing); err != nil {
				t.Fatal(err)
			}
			at.WantEnsureWarnings(t, s.dial("fanout=sns"), billing)
		})
		inCloud(t, func(t *testing.T, s cloud) { // a program omits it
			at.WantEnsureWarnings(t, s.dial("fanout=sns"), billing)
			at.WantEnsureWarnings(t, s.dial(""), billing, "use the queue shop-orders_billing")
		})
		inCloud(t, func(t *testing.T, s cloud) { // a publisher that names no group omits it
			at.WantEnsureWarnings(t, s.dial("fanout=sns"), billing)
			at.WantEnsureWarnings(t, s.dial(""), broker.Entity{Topic: billing.Topic, FanOut: true}, "use the queue shop-orders_billing")
			at.WantEnsureWarnings(t, s.dial("fanout=sns"), billing, "every publisher")
		})
	}
}

func TestOtherQueuesWithTheTopicsNameCauseNoWarning(t *testing.T) {
	inCloud(t, func(t *testing.T, s cloud) {
		s.create("foreign")
		at.Ensure(t, s.dial(""), broker.Entity{Topic: "shop.orders"})

		c := s.dial("fanout=sns")
		at.WantEnsureWarnings(t, c, broker.Entity{Topic: "foreign", Group: "billing"})
		at.WantEnsureWarnings(t, c, broker.Entity{Topic: "shop-orders", Group: "billing"})
		at.WantEnsureWarnings(t, c, broker.Entity{Topic: "subscribed", Subscription: "subscribed"})

		at.Ensure(t, c, broker.Entity{Topic: "payments_eu", Group: "billing"})
		at.WantEnsureWarnings(t, s.dial(""), broker.Entity{Topic: "payments", FanOut: true})
	})
}

func TestFirstStartOfReplicasHasNoWarning(t *testing.T) {
	for _, query := range []string{"", "fifo=true&high-throughput=true", "fanout=sns", "fanout=sns&fifo=true"} {
		inCloud(t, func(t *testing.T, s cloud) {
			var replicas sync.WaitGroup
			for range 8 {
				c := s.dial(query)
				replicas.Go(func() {
					at.WantEnsureWarnings(t, c, broker.Entity{Topic: "orders", Group: "billing", DeadLetter: "dead", MaxDeliveries: 20, Parallel: true})
				})
			}
			replicas.Wait()
		})
	}
}
