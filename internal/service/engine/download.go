package engine

import (
	"cmp"
	"context"
	"fmt"

	"github.com/onceline/onceline/internal/service/failed"
)

// download is a request for the message of a leased row, and the error of its query.
type download struct {
	row *failed.Row
	err error
}

func (d *download) size() int { return d.row.Unread }

// downloadMessage reads a message that was too large to be read with its lease, and keeps the lease in
// the meantime.
func (g *Group) downloadMessage(w *worker, row *failed.Row) error {
	if g.leasesAhead() {
		w.release()
	}

	ended := make(chan struct{})
	kept := make(chan error, 1)
	go func() { kept <- g.keepLease(row, ended) }()
	d := &download{row: row}
	g.downloads.do(d)
	close(ended)

	if err := cmp.Or(<-kept, d.err); err != nil {
		return fmt.Errorf("read the stored message: %w", err)
	}
	return nil
}

// downloadMessages serves a batch of downloads with one query.
func (g *Group) downloadMessages(downloads []*download) {
	rows := make([]*failed.Row, len(downloads))
	size := 0
	for i, d := range downloads {
		rows[i] = d.row
		size += d.size()
	}

	ctx, cancel := context.WithTimeout(g.e.stopping, queryTimeout+failed.TransferTime(size))
	defer cancel()
	err := g.e.Table.Download(ctx, rows)
	for _, d := range downloads {
		if d.row.Unread > 0 {
			d.err = cmp.Or(err, errLeaseLost)
		}
	}
}
