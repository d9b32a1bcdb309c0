package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onceline/onceline"
	"github.com/onceline/onceline/adapters/memory"
	"github.com/onceline/onceline/internal/bubbletest"
)

func TestRepeatedRequestsReachEachHandlerOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		defer memory.Named("requests").Close()
		s, err := onceline.Open(t.Context(), onceline.Config{Database: "sqlite://" + t.TempDir() + "/shop.db", Broker: "mem://requests"})
		must(t, err)
		defer s.Close()
		_, err = s.DB().Exec(schema)
		must(t, err)
		var mails atomic.Int32
		routes := newShop(s, func(context.Context, string, string) error { mails.Add(1); return nil }).routes()
		for range 2 {
			for _, request := range [][2]string{
				{"/orders", `{"id": "a", "customer": "c4", "cents": 42}`},
				{"/payments", `{"order": "a", "cents": 40}`},
				{"/orders", `{"id": "b", "customer": "c4", "cents": 100}`},
				{"/cancellations", `{"order": "b", "customer": "c4"}`},
			} {
				path, body := request[0], request[1]
				w := httptest.NewRecorder()
				routes.ServeHTTP(w, httptest.NewRequest("POST", path, strings.NewReader(body)))
				if w.Code != http.StatusOK {
					t.Fatalf("%s: %d %s", path, w.Code, w.Body)
				}
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // virtual time
		defer cancel()
		must(t, s.Run(ctx))
		var owed, shipments int
		must(t, s.DB().QueryRow("SELECT sum(cents), (SELECT count(*) FROM shipments) FROM ledger").Scan(&owed, &shipments))
		if owed != 2 || shipments != 2 || mails.Load() != 2 {
			t.Errorf("%d cents owed, %d shipments, %d mails; want 2 of each", owed, shipments, mails.Load())
		}
	})
}
