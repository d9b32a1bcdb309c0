//go:build unix

package redis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/redis"
)

// TestCaseFrozen: a consumer is stopped beyond its lease and replaced; when it goes on
// it changes neither the record nor, by its fence, the destination
// (riverqueue/river#62).
func TestCaseFrozen(t *testing.T) {
	db := start(t)
	client := connect(t, db)
	l := dedup.NewLease(open(t, client, redis.Options{}), "c", dedup.LeaseOptions{Lease: time.Hour})
	child, lines := startConsumer(t, db.URL(), "after claim", 500*time.Millisecond)
	if err := child.Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	handled(t, l, client, dedup.Applied) // waits for the end of the lease
	child.Thaw()
	if err := child.Send(""); err != nil {
		t.Fatal(err)
	}
	if line := <-lines; !strings.HasPrefix(line, "outcome: unknown") || !strings.Contains(line, "lease lost") || !strings.Contains(line, "the destination refuses the fence") {
		t.Errorf("the consumer printed %q", line)
	}
	if err := child.Err(); err != nil {
		t.Error(err)
	}
	handled(t, l, client, dedup.Duplicate)
	if got := do(t, client, "GET", "effect:m"); got != "1" {
		t.Errorf("%s effects", got)
	}
}
