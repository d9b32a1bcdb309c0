package mysql_test

import (
	"database/sql"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/mysql"
)

// The server prefers to scan a small table, and a scan that writes waits for every uncommitted
// row. No statement of a relay or an operator may do that.
func TestOutboxStatementsDontWaitForOpenWriters(t *testing.T) {
	server := start(t)
	db := newDatabase(t, server, connect(t, server, ""))
	open(t, db, mysql.Options{})
	for _, size := range []int{1, 3, 30, 100} {
		t.Run(fmt.Sprint(size, " rows"), func(t *testing.T) {
			ctx, s := t.Context(), emptyOutbox(t, db, mysql.Options{})
			check := func(what string, n int, err error) {
				t.Helper()
				if n != size || err != nil {
					t.Fatalf("%s: %d of %d rows: %v", what, n, size, err)
				}
			}
			// The open transaction's rows are in the same lane as the others, and in another topic.
			writer, err := db.BeginTx(ctx, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = writer.Rollback() }()
			fill := func() {
				for _, topic := range []string{"orders", "other"} {
					if err := dedup.NewOutbox[*sql.Tx](s, topic, dedup.OutboxOptions{}).AddTx(ctx, writer, broker.Message{Key: "k"}); err != nil {
						t.Fatal(err)
					}
				}
				addTo(t, s, "orders", slices.Repeat([]broker.Message{{Key: "k"}}, size)...)
				exec(t, db, "ANALYZE TABLE onceline_outbox")
			}
			turn := func(state dedup.OutboxState) (seqs []int64) {
				t.Helper()
				n, err := s.RelayOutbox(ctx, all("orders", size), func(rows []dedup.OutboxRow) []dedup.OutboxFate {
					for _, r := range rows {
						seqs = append(seqs, r.Seq)
					}
					return slices.Repeat([]dedup.OutboxFate{{State: state, Maybe: true}}, len(rows))
				})
				check(state.String(), n, err)
				return seqs
			}
			fill()
			crashed := make(chan struct{})
			go func() {
				defer close(crashed)
				_, _ = s.RelayOutbox(ctx, all("orders", size), func([]dedup.OutboxRow) []dedup.OutboxFate { runtime.Goexit(); return nil })
			}()
			<-crashed
			turn(dedup.OutboxAgain)
			n, err := s.ReleaseOutbox(ctx, "orders", turn(dedup.OutboxParked)...)
			check("release", n, err)
			turn(dedup.OutboxSent)

			settle := func(state dedup.OutboxState) []int64 {
				fill()
				seqs := turn(dedup.OutboxLeft)
				relay, _, err := s.TakeRelay(ctx, "orders", 0)
				if err == nil {
					_, err = s.PrepareRelay(ctx, "orders", relay.Term, []byte("token"), seqs)
				}
				if err == nil {
					_, err = s.SettleRelay(ctx, "orders", relay.Term, dedup.OutboxFate{State: state})
				}
				check("transactional relay", size, err)
				return seqs
			}
			settle(dedup.OutboxSent)
			n, err = s.DropOutbox(ctx, "orders", settle(dedup.OutboxHeld)...)
			check("drop", n, err)
			if b, err := s.OutboxBacklog(ctx, "orders"); err != nil || b != (dedup.OutboxBacklog{}) {
				t.Errorf("backlog %v: %v", b, err)
			}
		})
	}
}
