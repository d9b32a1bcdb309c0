package mysql

import (
	"context"
	"fmt"
	"time"

	"github.com/onceline/onceline/dedup/internal/sqltx"
)

// calls has the methods of [dedup.CallDriver].
type calls = sqltx.Calls

func (s *Store) newCalls() *calls {
	return sqltx.NewCalls(sqltx.CallDialect{
		Package: "dedup/mysql", Key: "marker", First: "began",
		Text:   func(text string) any { return []byte(text) },
		Check:  checkNames,
		Exists: func(err error) bool { return number(err) == duplicateKey }, // this error rolls back only the statement
		Expire: func(ctx context.Context, consumer string, before time.Time) (int64, error) {
			return s.deleteWhere(ctx, "onceline_call", fmt.Sprintf("consumer = x'%x' AND state IN "+sqltx.EndedCallStates+" AND changed < %d", consumer, before.UnixMicro()), "")
		},
		Transact: sqltx.TransactorOf(s),
	})
}
