package storetest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/receiveloop"
)

// sharedHandle is the handle of a delivery whose subscription can receive several topics.
type sharedHandle struct {
	broker.Handle
	topic string
}

func (h sharedHandle) As(target any) bool {
	topic, ok := target.(*receiveloop.SharedTopic)
	if ok {
		*topic = receiveloop.SharedTopic(h.topic)
	}
	return ok
}

// Shared returns a delivery of a subscription that can receive several topics. All have the same body.
func Shared(topic, id string) *broker.Delivery {
	return &broker.Delivery{Message: broker.Message{ID: id, Body: []byte("apples")}, Topic: topic, Handle: sharedHandle{topic: topic}}
}

// SharedTopics checks the handlers that newHandler returns. They must share a store and a consumer name.
func SharedTopics(t *testing.T, newHandler func(effect func() error, options ...dedup.HandlerOption) broker.Handler) {
	t.Helper()
	refused := dedup.NotDone(errors.New("refused"))
	plain := []dedup.HandlerOption{dedup.WithoutIDCheck()} // stores what v0.8.0 stores
	ownKey := dedup.KeyFrom(func(d *broker.Delivery) dedup.Key { return dedup.Key{ID: d.Topic + "/" + d.ID} })
	for _, step := range []struct {
		name    string
		d       *broker.Delivery
		options []dedup.HandlerOption
		fails   error
		runs    bool
	}{
		{name: "first topic", d: Shared("placed", "a"), runs: true},
		{name: "failure on the second topic", d: Shared("paid", "a"), fails: refused, runs: true},
		{name: "plain ID after that failure", d: Shared("placed", "a"), options: plain},
		{name: "second topic", d: Shared("paid", "a"), runs: true},
		{name: "copy on the first topic", d: Shared("placed", "a")},
		{name: "copy on the second topic", d: Shared("paid", "a")},
		{name: "plain ID on the second topic", d: Shared("paid", "a"), options: plain},
		{name: "equal dedup ID of another producer", d: Foreign("a", "1", "apples")},

		{name: "plain ID first", d: Shared("placed", "b"), options: plain, runs: true},
		{name: "copy after the plain ID", d: Shared("placed", "b")},
		{name: "second copy after the plain ID", d: Shared("placed", "b")},
		{name: "second topic after the plain ID", d: Shared("paid", "b")},
		{name: "copy after the second topic", d: Shared("placed", "b")},

		{name: "failure first", d: Shared("placed", "c"), fails: refused, runs: true},
		{name: "plain ID after a first failure", d: Shared("placed", "c"), options: plain, runs: true},
		{name: "copy of the failed message", d: Shared("placed", "c")},

		{name: "another producer first", d: Foreign("d", "1", "apples"), runs: true},
		{name: "its trusted dedup ID", d: Shared("placed", "d")},

		{name: "plain KeyFrom", d: Shared("placed", "e"), options: append(plain, ownKey), runs: true},
		{name: "copy with KeyFrom", d: Shared("placed", "e"), options: []dedup.HandlerOption{ownKey}},
		{name: "second topic with KeyFrom", d: Shared("paid", "e"), options: []dedup.HandlerOption{ownKey}, runs: true},
	} {
		ran := false
		effect := func() error {
			ran = true
			return step.fails
		}
		err := newHandler(effect, step.options...)(t.Context(), step.d)
		if ran != step.runs || (err == nil) != (step.fails == nil) {
			t.Errorf("%s: ran is %v, with the error %v; want %v and %v", step.name, ran, err, step.runs, step.fails)
		}
	}
}

// settlesNothing is a receiver that accepts all settlements.
type settlesNothing struct{ broker.Receiver }

func (settlesNothing) Settle(context.Context, []broker.Settlement) error { return nil }

// sharedTopics runs [SharedTopics] with and without GroupCommit, and applies one ID on two topics as a batch.
func sharedTopics[T any](t *testing.T, s Setup[T]) {
	for transactions := range 2 {
		SharedTopics(t, func(effect func() error, options ...dedup.HandlerOption) broker.Handler {
			if transactions > 0 {
				options = append(options, dedup.GroupCommit(transactions))
			}
			in := dedup.New[T](s.Driver, fmt.Sprint("c", transactions), quick)
			return dedup.Handler(in, func(context.Context, T, *broker.Delivery) error { return effect() }, options...)
		})
	}

	ds := []broker.Delivery{*Shared("placed", "a"), *Shared("paid", "a"), *Shared("paid", "a"), *Shared("placed", "b")}
	results, _, err := dedup.HandleBatch(t.Context(), dedup.New[T](s.Driver, "batch", quick), settlesNothing{}, ds,
		func(context.Context, T, *broker.Delivery) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	outcomes(t, results, dedup.Applied, dedup.Applied, dedup.Duplicate, dedup.Applied)
}

// callsOfSharedTopics runs [SharedTopics] through CallHandler, and reconciles a call by its message's ID.
func callsOfSharedTopics(t *testing.T, d dedup.CallDriver) {
	calls, err := dedup.NewCalls(d, "c", dedup.CallOptions{})
	if err != nil {
		t.Fatal(err)
	}
	SharedTopics(t, func(effect func() error, options ...dedup.HandlerOption) broker.Handler {
		return dedup.CallHandler(calls, func(context.Context, string, *broker.Delivery) ([]byte, error) { return nil, effect() }, options...)
	})

	made := map[string]int{} // by message ID, as a provider would count
	handle := dedup.CallHandler(calls, func(_ context.Context, _ string, d *broker.Delivery) ([]byte, error) {
		made[d.ID]++
		return nil, errors.New("the response was lost")
	})
	if err := handle(t.Context(), Shared("placed", "lost")); !errors.Is(err, dedup.ErrUnresolved) {
		t.Fatalf("got %v, want ErrUnresolved", err)
	}
	decided, err := calls.Reconcile(t.Context(), func(_ context.Context, c dedup.Call) (dedup.Answer, []byte, string, error) {
		if made[c.ID] == 0 {
			return dedup.DidNot, nil, "", nil
		}
		return dedup.TookPlace, nil, "", nil
	})
	if decided != 1 || err != nil {
		t.Fatalf("decided %d calls: %v", decided, err)
	}
	if err := handle(t.Context(), Shared("placed", "lost")); err != nil || made["lost"] != 1 {
		t.Errorf("the reconciled call was made %d times: %v", made["lost"], err)
	}
}
