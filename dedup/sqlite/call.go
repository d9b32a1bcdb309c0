package sqlite

import (
	"context"
	"time"

	"github.com/onceline/onceline/dedup/internal/sqltx"
)

// calls has the methods of [dedup.CallDriver].
type calls = sqltx.Calls

func (s *Store) newCalls() *calls {
	return sqltx.NewCalls(sqltx.CallDialect{
		Package: "dedup/sqlite", Key: "key", First: "first",
		Text:     func(text string) any { return text },
		Conflict: " ON CONFLICT DO NOTHING",
		Expire:   s.expireCalls,
		Transact: sqltx.TransactorOf(s),
	})
}

func (s *Store) expireCalls(ctx context.Context, consumer string, before time.Time) (total int64, err error) {
	const query = "DELETE FROM onceline_call WHERE key IN (SELECT key FROM onceline_call WHERE consumer = ? AND state IN " + sqltx.EndedCallStates + " AND changed < ? LIMIT ?)"
	for n := int64(chunk); n == chunk; total += n {
		n, err = sqltx.TransactorOf(s).Exec(ctx, query, consumer, before.UnixMicro(), int64(chunk))
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
