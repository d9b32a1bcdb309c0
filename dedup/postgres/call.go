package postgres

import (
	"context"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/sqltx"
)

var (
	_ dedup.CallDriver = (*Store)(nil)
	_ dedup.CallDriver = (*SQL)(nil)
)

// calls has the methods of [dedup.CallDriver].
type calls = sqltx.Calls

func (c *core) newCalls() *calls {
	return sqltx.NewCalls(sqltx.CallDialect{
		Package: "dedup/postgres", Key: "key", First: "first",
		Text: func(s string) any { return text(s) },
		// At READ COMMITTED, the next statement sees a row that was committed during the wait.
		Conflict: " ON CONFLICT DO NOTHING",
		Expire:   c.expireCalls,
		Transact: c.transactShared,
	})
}

func (c *core) expireCalls(ctx context.Context, consumer string, before time.Time) (total int64, err error) {
	const query = `DELETE FROM {schema}onceline_call WHERE key = ANY (ARRAY(SELECT key FROM {schema}onceline_call
		WHERE consumer = ? AND state IN ` + sqltx.EndedCallStates + ` AND changed < ? LIMIT ?)) AND state IN ` + sqltx.EndedCallStates + ` AND changed < ?`
	for {
		n, err := sqltx.Transactor(c.transactShared).Exec(ctx, query, text(consumer), before.UnixMicro(), int64(chunk), before.UnixMicro())
		total += n
		if err != nil || n < chunk {
			return total, err
		}
	}
}
