// Package offsets gives single-message acks and nacks to a broker that stores only an
// offset per partition: a Kafka consumer group or a RabbitMQ stream.
//
// An adapter adds fetched records to a [Tracker] and delivers the entries that Next returns.
// It commits each partition's watermark, the position before which all records are settled.
// The tracker redelivers nacked records and keeps the order of each key. Nothing here is safe
// for concurrent use.
package offsets

import (
	"iter"
	"time"
)

// Mark is a position to commit: the offset after a record.
type Mark struct {
	Offset int64 // 0: none
	Epoch  int32 // the record's leader epoch, where the broker has one
}

// Entry tracks one record from its fetch until it is settled.
type Entry[R any] struct {
	Record   R // the adapter's own data
	Offset   int64
	Attempts int    // deliveries so far
	Handle   uint64 // changes with each delivery and nack; an older handle is stale

	partition    *Partition[R]
	older, newer *Entry[R] // in the partition's list of unsettled entries
	previous     Mark      // the partition's end before this record was added; stored because offsets have gaps
	due          time.Time // when the redelivery is due; zero if never nacked
	key          string
	keyKnown     bool
	settled      bool
	delayed      bool // in Tracker.delayed
}

// Settled reports whether Tracker.Settle was called for the entry.
func (e *Entry[R]) Settled() bool { return e.settled }

// Nacked reports whether the entry was ever nacked.
func (e *Entry[R]) Nacked() bool { return !e.due.IsZero() }

// Partition tracks one assignment of a partition. The zero value is ready.
type Partition[R any] struct {
	oldest, newest *Entry[R] // the ends of the list of unsettled entries
	end            Mark      // after the last record added
	keys           map[string]*keyQueue[R]
	blocked        int // entries waiting in keys
	ended          bool
}

// Ended reports whether Tracker.End was called for the partition.
func (p *Partition[R]) Ended() bool { return p.ended }

// End returns the position after the last record that was added.
func (p *Partition[R]) End() Mark { return p.end }

// Skip moves the end past an offset that has nothing to deliver, such as a transaction
// marker. Offsets must increase.
func (p *Partition[R]) Skip(offset int64, epoch int32) {
	p.end = Mark{Offset: offset + 1, Epoch: epoch}
}

// Watermark returns the position that may be committed: every record before it is settled.
func (p *Partition[R]) Watermark() Mark {
	if p.oldest == nil {
		return p.end
	}
	return p.oldest.previous
}

// WatermarkIf returns the watermark that would result from also settling the entries for
// which settles returns true. covered is the number of those entries below that watermark.
func (p *Partition[R]) WatermarkIf(settles func(*Entry[R]) bool) (at Mark, covered int) {
	for e := range p.Unsettled() {
		if !settles(e) {
			return e.previous, covered
		}
		covered++
	}
	return p.end, covered
}

// Unsettled yields the unsettled entries by offset.
func (p *Partition[R]) Unsettled() iter.Seq[*Entry[R]] {
	return func(yield func(*Entry[R]) bool) {
		for e := p.oldest; e != nil; {
			next := e.newer // yield may settle e
			if !yield(e) {
				return
			}
			e = next
		}
	}
}

// link appends e to the unsettled entries.
func (p *Partition[R]) link(e *Entry[R]) {
	e.older = p.newest
	if e.older == nil {
		p.oldest = e
	} else {
		e.older.newer = e
	}
	p.newest = e
}

// unlink removes e from the unsettled entries, so that neither keeps the other in memory.
func (p *Partition[R]) unlink(e *Entry[R]) {
	if e.older == nil {
		p.oldest = e.newer
	} else {
		e.older.newer = e.newer
	}
	if e.newer == nil {
		p.newest = e.older
	} else {
		e.newer.older = e.older
	}
	e.older, e.newer = nil, nil
}
