//go:build unix

package postgres_test

import (
	"testing"
	"time"

	"github.com/onceline/onceline/dedup/postgres"
)

// TestConsumerFrozen: a consumer is stopped in the middle for longer than its session
// lives, another one takes over, and then the first goes on.
func TestConsumerFrozen(t *testing.T) {
	t.Parallel()
	db := start(t)
	p := connect(t, db, 1)
	for round := range 3 {
		_, schema := open(t, p, postgres.Options{})
		frozen := startConsumer(t, db.URL(), schema, 200*time.Millisecond) // it retries after each lost session
		awaitEffects(t, frozen, p, schema, 0)
		if err := frozen.Freeze(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := effectsOnce(t, p, schema)
		if err := startConsumer(t, db.URL(), schema, time.Hour).Err(); err != nil {
			t.Errorf("the consumer that took over failed: %v", err)
		}
		if n := effectsOnce(t, p, schema); n != len(consumed) {
			t.Errorf("%d messages have effects, want %d", n, len(consumed))
		}
		frozen.Thaw()
		if err := frozen.Err(); err != nil {
			t.Errorf("the consumer that was frozen failed: %v", err)
		}
		effectsOnce(t, p, schema)
		t.Logf("round %d: frozen after %d of %d", round, before, len(consumed))
	}
}
