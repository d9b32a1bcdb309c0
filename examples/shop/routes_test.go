package main

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/broker"
)

// openService opens a service with a database of its own.
func openService(t *testing.T, brokerURL, schema string) *onceline.Service {
	s, err := onceline.Open(t.Context(), onceline.Config{
		Database:    "sqlite://" + t.TempDir() + "/shop.db",
		Broker:      brokerURL,
		Middleware:  []onceline.Middleware{restoreTenant},
		MaxAttempts: 1,
		ErrorHook:   func(err error) { t.Log(err) },
	})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	_, err = s.DB().Exec(schema)
	must(t, err)
	return s
}

func post(t *testing.T, routes http.Handler, path, body string) {
	w := httptest.NewRecorder()
	r := httptest.NewRequest("POST", path, strings.NewReader(body))
	r.Header.Set("Tenant", "acme")
	routes.ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		t.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
}

// sendAsProvider sends a structured CloudEvent, with a new ID on the broker each time.
func sendAsProvider(t *testing.T, brokerURL, event string) {
	conn, err := broker.Open(t.Context(), brokerURL)
	must(t, err)
	defer conn.Close(t.Context())
	payments, err := conn.OpenPublisher(t.Context(), "shop.payments")
	must(t, err)
	_, err = payments.Publish(t.Context(), broker.Message{ID: rand.Text(), Body: []byte(event)})
	must(t, err)
}

func TestRepeatedRequestsTakeEffectOnceInBothServices(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	brokerURL := "mem://" + rand.Text()
	orders := openService(t, brokerURL, ordersSchema)
	billing := openService(t, brokerURL, billingSchema)

	var mu sync.Mutex
	var mails []string
	newBilling(billing, func(ctx context.Context, _, customer string) error {
		mu.Lock()
		defer mu.Unlock()
		mails = append(mails, tenantOf(ctx)+"/"+customer)
		return nil
	})
	routes := newOrders(orders).routes()
	go orders.Run(ctx)
	go billing.Run(ctx)
	must(t, onceline.WaitIdle(ctx, orders, billing))

	for range 2 {
		post(t, routes, "/orders", `{"id": "a", "customer": "c4", "cents": 42}`)
		post(t, routes, "/shipments", `{"order": "a", "customer": "c4", "carrier": "post"}`)
		post(t, routes, "/payments", `{"order": "a", "cents": 10}`)
		sendAsProvider(t, brokerURL, `{"specversion": "1.0", "source": "/psp", "id": "p1", "type": "paid", "tenant": "acme", "data": {"order": "a", "cents": 30}}`)
		post(t, routes, "/orders", `{"id": "b", "customer": "c4", "cents": 100}`)
		post(t, routes, "/cancellations", `{"order": "b", "customer": "c4"}`)
	}
	must(t, onceline.WaitIdle(ctx, orders, billing))

	var owed, invoiced int
	must(t, billing.DB().QueryRow("SELECT sum(cents) FROM charges WHERE tenant = 'acme'").Scan(&owed))
	must(t, orders.DB().QueryRow("SELECT sum(cents) FROM invoices").Scan(&invoiced))
	if owed != 2 || invoiced != 142 || !slices.Equal(mails, []string{"acme/c4", "acme/c4"}) {
		t.Errorf("%d cents are owed, %d were invoiced, and the mails are %q", owed, invoiced, mails)
	}
	for d, err := range billing.DeadLetters().List(ctx, onceline.DeadLetterFilter{}) {
		must(t, err)
		t.Errorf("%s is a dead letter: %s", d.ID, d.Error)
	}
}
