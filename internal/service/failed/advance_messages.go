package failed

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/internal/sqlstore"
)

// maxLockedDownload limits the bytes of the messages that [Table.Advance] reads before its commit.
// More could outlast [idleTimeout] on the [slowestLink].
const maxLockedDownload = 3 * slowestLink

// smallMessages returns the query for the leased messages that fit into their share of
// [maxLockedDownload]. The others remain in a.unread.
func (a *advance) smallMessages() sqlstore.Statement {
	a.unread = maps.Clone(a.leased)
	b := a.t.build()
	return a.unreadMessages(b, "length(headers) + length(body) <= "+b.number(int64(maxLockedDownload/len(a.leased))))
}

// readLargeMessages reads the remaining messages after the commit. A step loses its row if the lease
// has ended in the meantime, and another process has changed the row.
func (a *advance) readLargeMessages(ctx context.Context) error {
	if len(a.unread) == 0 {
		return nil
	}
	b := a.t.build()
	if err := a.t.read(ctx, a.unreadMessages(b, "token = "+b.number(a.token))); err != nil {
		return fmt.Errorf("read the leased messages: %w", err)
	}

	for _, s := range a.Steps {
		if s.Next != nil && a.unread[s.Next.marker] != nil {
			s.Next = nil
		}
	}
	return nil
}

// unreadMessages returns the query that reads the unread messages that meet a condition of b.
func (a *advance) unreadMessages(b *builder, condition string) sqlstore.Statement {
	var marker dedup.Marker
	var m storedMessage
	query := "SELECT marker, " + messageColumns + " FROM " + a.t.by(markerIndex) + " WHERE " + condition +
		" AND marker " + b.inMarkers(slices.Collect(maps.Keys(a.unread)))
	return b.query(query, append([]any{markerColumn{&marker}}, m.fields()...), func() {
		a.leased[marker].Message = m.message()
		delete(a.unread, marker)
	})
}
