package onceline

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"time"

	"github.com/onceline/onceline/broker"
)

// probeTimeout limits the database query of a health check.
const probeTimeout = 2 * time.Second

// Admin returns a handler for an internal port. It works under any path prefix.
//
//   - /readyz responds with 200 if the database does, and otherwise with 503. The broker doesn't
//     matter, because the outbox accepts events without it.
//   - /health responds with a JSON object whose fields database, broker and consumers are "ok" or
//     describe a problem. With a problem the status is 503. Use it for alerts, not for probes.
func (s *Service) Admin() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "readyz":
			s.serveReadiness(w, r)
		case "health":
			s.serveHealth(w, r)
		default:
			http.NotFound(w, r)
		}
	})
}

func (s *Service) pingDatabase(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return s.db.SQL.PingContext(ctx)
}

func (s *Service) serveReadiness(w http.ResponseWriter, r *http.Request) {
	if err := s.pingDatabase(r.Context()); err != nil {
		http.Error(w, "database: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}

func (s *Service) serveHealth(w http.ResponseWriter, r *http.Request) {
	var health broker.Health
	conn, err := s.link.current()
	if conn != nil {
		health = broker.HealthOf(conn)
	}
	status, report := http.StatusOK, map[string]string{}
	for part, err := range map[string]error{"database": s.pingDatabase(r.Context()), "broker": cmp.Or(err, health.Err), "consumers": health.Stall} {
		if report[part] = "ok"; err != nil {
			status, report[part] = http.StatusServiceUnavailable, err.Error()
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(report) // it fails only if the client has left
}
