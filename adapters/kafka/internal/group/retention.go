package group

import (
	"context"

	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/broker"
)

// checkLogStarts looks for deleted records in newly assigned partitions. A fetch shows the loss only
// if the partition still has a record.
func (r *Receiver) checkLogStarts(assigned []*partition) {
	ctx, cancel := context.WithTimeout(r.polls, client.RequestTimeout)
	defer cancel()
	starts, _ := r.cluster.Admin.ListStartOffsets(ctx, r.topic) // after a failure, the next record shows the loss

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range assigned {
		if start, ok := starts.Lookup(r.topic, p.id); ok && start.Err == nil && !p.Ended() && !p.fetched {
			r.noteDeletedLocked(p, start.Offset)
		}
	}
}

// noteDeletedLocked records that the unread offsets of p below end were deleted. The next Receive
// reports that, because the application may not be watching for errors yet.
func (r *Receiver) noteDeletedLocked(p *partition, end int64) {
	from := max(p.next, p.deletedBefore)
	if end <= from {
		return
	}
	p.deletedBefore = end
	r.deleted = append(r.deleted, broker.Errorf(broker.ErrDropped, nil,
		"receive from %s: offsets %d to %d of partition %d (%d in all) were deleted before they were read; check the topic's retention", r.name, from, end-1, p.id, end-from))
	r.signal()
}

func (r *Receiver) reportDeletedLocked() {
	for _, err := range r.deleted {
		r.cluster.Warn(&r.Monitor, err)
	}
	r.deleted = nil
}
