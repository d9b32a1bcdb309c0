package targets

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/cmd/onceline/targets/internal/stores"
	"github.com/onceline/onceline/conformance"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/localstack/servers"
)

// The stores use PostgreSQL, MariaDB, and Redis or Valkey. The target shares each server, and
// stops it at the end.
func TestStoresOnRealServersGiveDeclaredAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		server *storeServer
		stores func(stores.Maker) []conformance.Store
		claims []string
		equal  int
	}{
		{"redis", &storeServer{start: servers.StartRedis}, stores.Redis, []string{"effect.lease.*"}, 6},
		{"postgres", &storeServer{start: servers.StartPostgres}, stores.Postgres, []string{"effect.inbox.*", "effect.call.*", "effect.position.*"}, 11},
		{"mariadb", &storeServer{start: servers.StartMariaDB, prepare: stores.PrepareMySQL}, stores.MySQL, []string{"effect.inbox.*", "effect.call.*", "effect.position.*"}, 11},
	} {
		t.Run(c.name, func(t *testing.T) {
			needServer(t, c.name)
			target := Memory()
			target.Private, target.Stores = nil, c.stores(c.server.createStore)
			c.server.attachTarget(&target)
			r, err := conformance.Run(t.Context(), target, conformance.Options{Claims: c.claims})
			if err != nil {
				t.Fatal(err)
			}
			found, equal := r.Targets[0], 0
			if found.Error != "" {
				t.Fatal(found.Error)
			}
			for _, f := range found.Findings {
				switch {
				case f.Verdict == report.Equal && strings.Contains(f.Reason, c.name):
					equal++
				case f.Verdict != report.NotApplicable:
					t.Errorf("%s: %s: %q, declared %q: %s", f.Claim, f.Verdict, f.Observed, f.Declared, f.Reason)
				}
			}
			if equal != c.equal {
				t.Errorf("%d answers are as declared, want %d", equal, c.equal)
			}
			if c.server.db != nil || c.server.targets != 0 {
				t.Error("the server outlived its target")
			}
		})
	}
}

// If a lease extension times out, as it does for a paused consumer, the store's connection is
// closed. The consumer's effect must still be applied. Otherwise the probe would wrongly
// conclude that the lease fences off a consumer that has lost it.
func TestLocalStoresLeaveTheZombieItsEffect(t *testing.T) {
	t.Parallel()
	needServer(t, "redis")
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server := &storeServer{start: servers.StartRedis}
	address, _, err := server.createStore(ctx)
	must(err)
	defer server.db.Close(context.Background())
	admin, err := rueidis.NewClient(rueidis.MustParseURL(server.db.URL()))
	must(err)
	defer admin.Close()
	guard, err := stores.OpenLease(ctx, address, false)
	must(err)
	defer guard.Close()

	// A busy machine can miss the short time in which an extension waits, so repeat the setup with
	// new messages until an extension is seen waiting. A failed assertion is never repeated.
	for round, waited := 0, false; !waited; round++ {
		if round == 20 {
			t.Fatal("no extension was seen to wait")
		}
		id, claimed := fmt.Sprint("m", round), false
		result := guard.Apply(ctx, broker.Message{ID: id}, broker.Position{}, func(s conformance.Step) {
			if s != conformance.Claimed {
				return
			}
			claimed = true
			must(admin.Do(ctx, admin.B().ClientPause().Timeout(2*stores.ProbeLease.Milliseconds()).Write().Build()).Error())
			for end := time.Now().Add(2 * stores.ProbeLease); !waited && time.Now().Before(end); {
				clients, err := admin.Do(ctx, admin.B().Info().Section("clients").Build()).ToString()
				must(err)
				waited = strings.Contains(clients, "blocked_clients:1")
			}
		})
		if !claimed {
			t.Logf("the effect of %s did not begin: %v", id, result) // a stall can outlast the lease
			continue
		}
		if n, err := guard.Effects(ctx, id); n != 1 || err != nil {
			t.Fatalf("%s was applied %d times (%v): %v", id, n, err, result)
		}
	}
}

func needServer(t *testing.T, name string) {
	t.Helper()
	if os.Getenv("ONCELINE_LOCAL") != "1" && !slices.Contains(strings.Split(os.Getenv("ONCELINE_REQUIRE"), ","), name) {
		t.Skipf("runs a real server: needs ONCELINE_LOCAL=1 or ONCELINE_REQUIRE=%s", name)
	}
}
