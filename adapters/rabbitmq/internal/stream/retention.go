package stream

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/onceline/onceline/broker"
)

// If a consumer's offset is outside the log, the broker silently moves it to
// the nearest end (RMS-F-15). A jump in the offsets doesn't prove a loss,
// because offset tracking entries use up offsets too (RMS-F-08). So the
// receiver reports skipped offsets as lost only if they are below the log's
// first offset.

// offsetRange is the half-open interval [from, to).
type offsetRange struct{ from, to uint64 }

// errRewound is the cause of the permanent error that Receive returns if
// StartFrom is beyond the end of the log.
var errRewound = errors.New("the stream was probably deleted and created again; reset the saved position")

// checkRetention records the log's bounds, and reports skipped offsets that retention has
// removed.
func (r *receiver) checkRetention(log progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log = log
	if p := r.turn; p != nil {
		r.noteRemovedLocked(offsetRange{p.skipped.from, min(p.skipped.to, log.first)})
		p.skipped = offsetRange{}
	}
}

// checkStartLocked reports the messages that retention removed before a turn began.
func (r *receiver) checkStartLocked(p *turn) {
	switch from := cmp.Or(p.start, r.reached); {
	case from > 0:
		r.noteRemovedLocked(offsetRange{from, r.log.first})
	case r.log.first > 0:
		r.removed = fmt.Errorf("receive from %s: the subscription has no stored offset, and the stream begins at offset %d; unless "+
			"the subscription is new, retention has removed messages before they were read", r.name, r.log.first)
	}
	r.reached = max(p.start, r.log.first)
	p.expected = r.reached
}

// noteRemovedLocked stores a warning for the next Receive to report, because the application may
// not be watching for errors yet when a turn begins.
func (r *receiver) noteRemovedLocked(gone offsetRange) {
	if gone.from < gone.to {
		r.removed = errors.Join(r.removed, broker.Errorf(broker.ErrDropped, nil, "receive from %s: retention removed offsets %d to %d, which were not delivered: up to %d messages",
			r.name, gone.from, gone.to-1, gone.to-gone.from))
		r.signal()
	}
}

// checkContinuity checks a chunk's offsets against the expected offset, and records any jump. It
// fails if StartFrom is beyond the end of the log.
func (p *turn) checkContinuity(chunk offsetRange) error {
	if p.asked && p.link.leads && chunk.to < p.start {
		return broker.Errorf(broker.ErrConflict, errRewound, "StartFrom is offset %d, but the stream ends at %d", p.start, chunk.to)
	}
	if p.expected > 0 && chunk.from > p.expected && chunk.from-p.expected > p.skipped.to-p.skipped.from {
		p.skipped = offsetRange{p.expected, chunk.from}
	}
	p.expected = max(p.expected, chunk.to)
	return nil
}
