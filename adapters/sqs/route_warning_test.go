package sqs

import (
	"strings"
	"testing"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

func TestEnsureWarnsOfQueueSmallerThanTopic(t *testing.T) {
	inCloud(t, func(t *testing.T, s cloud) {
		s.create("inbox", "MaximumMessageSize", "65536")
		c, e := s.dial("fanout=sns"), broker.Entity{Topic: "orders", Subscription: "inbox"}
		warnings := at.WatchErrors(t, c)
		at.Ensure(t, c, e)
		if err := warnings.Wait(t, broker.ErrConflict); !strings.Contains(err.Error(), "MaximumMessageSize") {
			t.Error(err)
		}
		wantDelivery(t, c, e)
	})
}

func TestEnsureWarnsOfAllowThatItCannotEvaluate(t *testing.T) {
	inCloud(t, func(t *testing.T, s cloud) {
		c, e := s.dial("fanout=sns"), broker.Entity{Topic: "orders", Subscription: "inbox"}
		at.Ensure(t, c, e)
		s.set("inbox", "Policy", `{"Statement":{"Effect":"Allow","Action":"sqs:SendMessage","Principal":{"Service":"sns.amazonaws.com"},
			"Condition":{"DateLessThan":{"aws:CurrentTime":"2100-01-01T00:00:00Z"}}}}`)
		s.Restrict("sns:*", "sqs:Get*", "sqs:List*")
		warnings := at.WatchErrors(t, c)
		at.Ensure(t, c, e)
		if err := warnings.Wait(t, broker.ErrConflict); !strings.Contains(err.Error(), "Allow") {
			t.Error(err)
		}
	})
}
