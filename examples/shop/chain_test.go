package main

import (
	"context"
	"crypto/rand"
	"sync/atomic"
	"testing"

	"github.com/onceline/onceline"
)

func TestOrderLeadsToOneMail(t *testing.T) {
	ctx := t.Context()
	s, err := onceline.Open(ctx, onceline.Config{Database: "sqlite://" + t.TempDir() + "/shop.db", Broker: "mem://" + rand.Text(), MaxAttempts: 1})
	must(t, err)
	defer s.Close()
	_, err = s.DB().Exec(schema)
	must(t, err)
	var mails atomic.Int32
	newBilling(s, func(context.Context, string, string) error { mails.Add(1); return nil })
	orders := newOrders(s)

	go s.Run(ctx)
	must(t, onceline.WaitIdle(ctx, s)) // the groups exist
	must(t, orders.place(ctx, Order{ID: "order-17", Customer: "c4", Cents: 4200}))
	must(t, onceline.WaitIdle(ctx, s)) // every event is done or dead
	if mails.Load() != 1 {
		t.Errorf("sent %d mails", mails.Load())
	}
}
