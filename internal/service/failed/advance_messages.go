package failed

import (
	"context"
	"database/sql"
	"maps"
	"slices"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/sqlstore"
)

// maxLockedDownload limits the bytes of the messages that [Table.Advance] reads. More could outlast
// [idleTimeout] on the [slowestLink].
const maxLockedDownload = 3 * slowestLink

// leasedMessages returns the query for the leased messages. It leaves out the headers and the body of
// a message that exceeds its share of [maxLockedDownload].
func (a *advance) leasedMessages() sqlstore.Statement {
	const sqlSize = "length(headers) + length(body)"
	share := maxLockedDownload / len(a.leased)
	b := a.t.build()
	ifSmall := func(column string) string {
		return "CASE WHEN " + sqlSize + " <= " + b.number(int64(share)) + " THEN " + column + " ELSE '' END"
	}
	query := "SELECT marker, " + sqlSize + ", id, ordering_key, published, " + ifSmall("headers") + ", " + ifSmall("body") +
		" FROM " + a.t.by(markerIndex) + " WHERE marker " + b.inMarkers(slices.Collect(maps.Keys(a.leased)))

	var marker dedup.Marker
	var size int
	var m storedMessage
	return b.query(query, append([]any{markerColumn{&marker}, &size}, m.fields()...), func() {
		r := a.leased[marker]
		r.Message = m.message()
		if size > share {
			r.Unread = size
		}
	})
}

// Download reads the messages of leased rows, and locks nothing. It clears [Row].Unread of each row that
// it has read, even if it fails afterwards. It skips a row that another attempt or an operator has taken.
func (t *Table) Download(ctx context.Context, rows []*Row) error {
	byMarker := map[dedup.Marker]*Row{}
	var tokens []int64
	for _, r := range rows {
		byMarker[r.marker] = r
		tokens = append(tokens, r.token)
	}

	var marker dedup.Marker
	var m storedMessage
	b := t.build()
	text := "SELECT marker, " + messageColumns + " FROM " + t.by(markerIndex) + " WHERE marker " + b.inMarkers(markersOf(rows)) + " AND token " + b.inNumbers(tokens)
	query := b.query(text, append([]any{markerColumn{&marker}}, m.fields()...), func() {
		r := byMarker[marker]
		r.Message = m.message()
		r.Unread = 0
	})

	if t.dialect != sqlstore.Postgres {
		return t.read(ctx, query)
	}
	// Table.read would send the query with the commit, whose timeout doesn't allow for a download.
	return t.db.Transact(ctx, func(tx *sql.Tx) error {
		return t.store.Session(tx).Run(ctx, append(t.store.IndexesOnly(), query)...)
	})
}
