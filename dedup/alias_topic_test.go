package dedup_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/storetest"
)

func TestLeaseAppliesAnIDOnceOnEachSharedTopic(t *testing.T) {
	l := dedup.NewLease(newFakeLeases(), "c", dedup.LeaseOptions{})
	storetest.SharedTopics(t, func(effect func() error, options ...dedup.HandlerOption) broker.Handler {
		return dedup.LeaseHandler(l, func(context.Context, int64, *broker.Delivery) ([]byte, error) { return nil, effect() }, options...)
	})

	// Stores hold this tag, so it must not change.
	if plain := l.Reserve(t.Context(), dedup.Key{ID: "a"})[0]; string(plain.Result) != "onceline-topic" {
		t.Errorf("the record of the plain ID has the result %q", plain.Result)
	}
}

func TestNameWithASharedAndAnOrdinaryTopicDeadLettersItsDuplicates(t *testing.T) {
	var w warned
	handle := dedup.Handler(dedup.New(newFakeStore(), "billing", dedup.Options{}), func(context.Context, *fakeTx, *broker.Delivery) error { return nil }, w.hook())
	if err := handle(t.Context(), storetest.Shared("orders.placed", "order-17")); err != nil {
		t.Fatal(err)
	}
	err := handle(t.Context(), &broker.Delivery{Message: broker.Message{ID: "order-17"}, Topic: "payments"})
	if !broker.IsPoison(err) || len(w.said) != 1 {
		t.Errorf("%v, with the warnings %q; want a poison error and one warning", err, w.said)
	}
}

// The owner of an ID may fail or expire, or a process that ignores topics may use the ID.
func TestCallOnASharedTopicKeepsItsRecord(t *testing.T) {
	type step struct {
		topic, body string
		plain       bool // the process ignores topics
		fails       bool
		expireOwner bool // done before the delivery
		runs        bool
	}
	for name, steps := range map[string][]step{
		"the plain ID belongs to another request": {
			{topic: "placed", body: "apples", plain: true, runs: true},
			{topic: "paid", body: "pears", runs: true},
			{topic: "placed", body: "apples"},
			{topic: "paid", body: "pears"},
		},
		"the plain ID is used after its owner has failed": {
			{topic: "placed", body: "apples", fails: true, runs: true},
			{topic: "paid", body: "pears", plain: true, runs: true},
			{topic: "paid", body: "pears"},
		},
		"the owner's record expires first": {
			{topic: "placed", body: "apples", fails: true, runs: true},
			{topic: "paid", body: "apples", runs: true},
			{topic: "paid", body: "apples", expireOwner: true},
			{topic: "placed", body: "apples", runs: true},
			{topic: "placed", body: "apples", expireOwner: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := newFakeCalls()
			calls, err := dedup.NewCalls(store, "c", dedup.CallOptions{})
			if err != nil {
				t.Fatal(err)
			}
			for i, s := range steps {
				if s.expireOwner {
					owner, err := calls.Find(t.Context(), "onceline-owner:a")
					owner.Changed = time.Now().Add(-2 * calls.Window())
					_, changeErr := store.ChangeCall(t.Context(), owner)
					if n, expireErr := calls.Expire(t.Context()); n != 1 {
						t.Fatalf("%d records expired: %v", n, errors.Join(err, changeErr, expireErr))
					}
				}
				var options []dedup.HandlerOption
				if s.plain {
					options = append(options, dedup.WithoutIDCheck())
				}
				d, ran := storetest.Shared(s.topic, "a"), false
				d.Body = []byte(s.body)
				err := dedup.CallHandler(calls, func(context.Context, string, *broker.Delivery) ([]byte, error) {
					ran = true
					if s.fails {
						return nil, dedup.NotDone(nil)
					}
					return nil, nil
				}, options...)(t.Context(), d)
				if ran != s.runs || (err != nil) != s.fails {
					t.Errorf("step %d, %+v: ran is %v, with the error %v", i, s, ran, err)
				}
			}
		})
	}
}
