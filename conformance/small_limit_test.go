package conformance_test

import (
	"context"
	"testing"

	"github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance"
)

func TestBodyClaimHoldsOnABrokerWithASmallSizeLimit(t *testing.T) {
	b := memory.New()
	defer b.Close()
	target := conformance.Target{
		Name: "memory", Broker: "memory", Boundary: memory.Boundary(),
		Start: func(context.Context) (*conformance.Instance, error) {
			return &conformance.Instance{
				Open: func(context.Context) (broker.Conn, error) { return b.Conn(), nil },
				Entity: func(name string) broker.Entity {
					return broker.Entity{Topic: name, Subscription: name + "/all", MaxBody: 8000}
				},
			}, nil
		},
	}

	r, err := conformance.Run(t.Context(), target, conformance.Options{Claims: []string{string(boundary.DeliverBody)}})
	if err != nil {
		t.Fatal(err)
	}
	if f := r.Targets[0].Findings[0]; f.Observed != string(boundary.Exact) {
		t.Errorf("observed %q: %s", f.Observed, f.Reason)
	}
}
