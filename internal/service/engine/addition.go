package engine

import (
	"context"
	"database/sql"
	"time"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/service/failed"
)

// addition is a request to store a message together with its marker.
type addition struct {
	failed.Addition
	// inbox is the result of claiming the marker. Its outcome Applied means that the message is stored.
	inbox dedup.Result
}

func (a *addition) size() int { return a.Size() }

func (g *Group) add(request failed.Addition) *addition {
	a := &addition{Addition: request}
	g.additions.do(a)
	return a
}

// addRows stores a batch of messages.
func (g *Group) addRows(additions []*addition) {
	var batch dedup.Batch
	for _, a := range additions {
		batch.Keys = append(batch.Keys, dedup.KeyOf(&a.Row.Message))
	}

	began := time.Now()
	results, err := g.storing.Apply(g.e.handling, batch, func(ctx context.Context, tx *sql.Tx, fresh []int, _ []error) error {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		rows := make([]*failed.Addition, len(fresh))
		for n, i := range fresh {
			rows[n] = &additions[i].Addition
		}
		return g.e.Table.AddAll(ctx, tx, rows)
	})
	if err == nil {
		g.tableTime.add(time.Since(began))
	}

	for i, a := range additions {
		a.inbox = results[i]
		if a.inbox.Outcome == dedup.Applied {
			g.countIfLate(&a.Row.Message)
		}
	}
}
