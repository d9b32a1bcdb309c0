package dedup

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// The range of a turn's row limit if RelayOptions.Batch is zero.
const (
	minBatch = 100
	maxBatch = 2000
)

// reducedBytes is a turn's byte limit after a larger turn has timed out.
const reducedBytes = 256 << 10

// A batchSizer chooses the limits of a relay's turns. If RelayOptions.Batch is zero, the limits
// grow while there is a backlog and the broker keeps up. Otherwise they stay small, because a
// crash leaves the outcome of a whole turn unknown, and a slow broker must confirm a Publish in
// time.
type batchSizer struct {
	rows  atomic.Int64 // the current limit; zero means minBatch
	bytes atomic.Int64 // the current limit; zero means RelayOptions.Bytes
}

// byteLimit returns how many bytes of bodies the next turn may take.
func (s *batchSizer) byteLimit(o *RelayOptions) int {
	return min(cmp.Or(int(s.bytes.Load()), o.Bytes), o.Bytes)
}

// observeUpload adjusts the byte limit after all Publish calls of a turn have returned. A turn that
// timed out may have been too large for the link, and would then time out again and again. Each quick
// turn doubles a reduced limit.
func (s *batchSizer) observeUpload(t *turn, took time.Duration) {
	o := &t.r.o
	if errors.Is(t.cause, context.DeadlineExceeded) && t.bodyBytes() > reducedBytes {
		s.bytes.Store(reducedBytes)
	} else if limit := s.byteLimit(o); limit < o.Bytes && t.sent > 0 && took < o.PublishTimeout/10 {
		s.bytes.Store(2 * int64(limit))
	}
}

// limits returns how many rows and lanes the next turn may take.
func (s *batchSizer) limits(o *RelayOptions) (rows, lanes int) {
	// Together, this relay's workers take only half of the lanes, which leaves the
	// rest to other relays.
	lanes = max(OutboxLanes/(2*o.Workers), 1)
	if o.Batch > 0 {
		return o.Batch, lanes
	}
	if rows = max(int(s.rows.Load()), minBatch); rows > minBatch {
		// The limit has grown, so there is a backlog. A Publish has at most one
		// message per key, so use all lanes to publish as many keys at once as
		// possible.
		lanes = OutboxLanes / o.Workers
	}
	return rows, lanes
}

// observe adjusts the row limit after a turn. The turn was allowed limit rows, sent is how many
// it sent, and took is its duration. The limit grows only while turns take less than target.
func (s *batchSizer) observe(limit, sent int, took, target time.Duration) {
	switch {
	case took > 4*target || sent < limit/8:
		s.rows.Store(int64(limit / 2))
	case took < target && sent >= limit/2:
		s.rows.Store(int64(min(4*limit, maxBatch)))
	}
}
