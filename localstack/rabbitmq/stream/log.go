package stream

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"sort"
	"time"
)

const (
	// maxEntries is the largest number of entries in a chunk.
	maxEntries = 65535
	// maxSequences is how many publisher names survive a segment rollover
	// (RMS-F-06).
	maxSequences = 255
	// defaultSegment is RabbitMQ's default for stream-max-segment-size-bytes.
	defaultSegment = 500_000_000
	// chunkHead is the size of a chunk's header, in bytes.
	chunkHead = 48
)

// chunk holds the messages of one write. A tracking chunk has no messages: it
// represents a stored consumer offset or a snapshot of the tracking data. A
// chunk is immutable once it is in the log.
type chunk struct {
	first   uint64
	records uint32
	entries uint16
	time    int64 // Unix milliseconds
	crc     uint32
	data    []byte // encoded entries; nil for a tracking chunk, which is not delivered
	segment int
}

func (c *chunk) size() int64 { return chunkHead + int64(len(c.data)) }

// sequence is a publisher's highest publishing ID and the chunk that contained
// it.
type sequence struct{ id, chunk uint64 }

// stream is one stream's log. The server's lock guards it, and must be held to
// call its methods.
type stream struct {
	key       key
	args      map[string]string
	maxAge    time.Duration
	maxBytes  int64
	segBytes  int64
	chunks    []*chunk
	next      uint64 // offset of the next record
	bytes     int64
	segment   int
	segSize   int64
	sequences map[string]sequence
	offsets   map[string]uint64
	delivered map[string]uint64 // by subscription name, the offset after the last delivered record; see noteDeliveriesLocked
	subs      map[*subscription]struct{}
	watch     func() // see Log.Watch
}

// messageCount counts the messages in the log.
func (s *stream) messageCount() (n int64) {
	for _, c := range s.chunks {
		if c.data != nil {
			n += int64(c.records)
		}
	}
	return n
}

// lastChunkOffset returns the first offset of the last chunk of messages, or
// false if there is none.
func (s *stream) lastChunkOffset() (uint64, bool) {
	for _, c := range slices.Backward(s.chunks) {
		if c.data != nil {
			return c.first, true
		}
	}
	return 0, false
}

// append adds a chunk and wakes the subscribers.
func (s *stream) append(now time.Time, entries int, records uint32, data []byte) *chunk {
	if s.segSize >= s.segBytes {
		s.rollSegment(now)
	}
	c := &chunk{first: s.next, records: records, entries: uint16(entries), time: now.UnixMilli(), data: data, segment: s.segment}
	if data != nil {
		c.crc = crc32.ChecksumIEEE(data)
	}
	s.chunks = append(s.chunks, c)
	s.next += uint64(records)
	s.bytes += c.size()
	s.segSize += c.size()
	if data != nil {
		for sub := range s.subs {
			sub.conn.wake()
		}
		s.watch()
	}
	return c
}

// rollAtRequest starts a new segment if the current one is full and the stream has tracking data.
// RabbitMQ does so at a query or a subscription, without waiting for the next write (RMS-F-781).
func (s *stream) rollAtRequest(now time.Time) {
	if s.segSize >= s.segBytes && s.hasTrackingData() {
		s.rollSegment(now)
	}
}

func (s *stream) hasTrackingData() bool { return len(s.sequences)+len(s.offsets) > 0 }

// rollSegment starts a new segment and applies retention. The segment begins with a
// snapshot of the tracking data, which uses an offset (RMS-F-08) and keeps only
// the newest publisher names. The snapshot precedes the deletion, so a stored offset
// outlives its message until the next segment (RMS-F-780).
func (s *stream) rollSegment(now time.Time) {
	s.segment++
	s.segSize = 0
	if over := len(s.sequences) - maxSequences; over > 0 {
		names := slices.SortedFunc(maps.Keys(s.sequences), func(a, b string) int {
			return cmp.Compare(s.sequences[a].chunk, s.sequences[b].chunk)
		})
		for _, name := range names[:over] {
			delete(s.sequences, name)
		}
	}
	first := s.firstOffset()
	maps.DeleteFunc(s.offsets, func(_ string, offset uint64) bool { return offset < first })

	s.applyRetention(now)
	if s.hasTrackingData() {
		s.append(now, 1, 1, nil)
	}
}

// applyRetention deletes the segments that exceed the age or size limit.
func (s *stream) applyRetention(now time.Time) {
	for len(s.chunks) > 0 && s.chunks[0].segment != s.segment {
		oldest := s.chunks[0].segment
		n, size, newest := 0, int64(0), int64(0)
		for n < len(s.chunks) && s.chunks[n].segment == oldest {
			size += s.chunks[n].size()
			newest = s.chunks[n].time
			n++
		}
		tooOld := s.maxAge > 0 && now.UnixMilli()-newest > s.maxAge.Milliseconds()
		tooMany := s.maxBytes > 0 && s.bytes > s.maxBytes
		if !tooOld && !tooMany {
			break
		}
		s.chunks = slices.Clone(s.chunks[n:])
		s.bytes -= size
	}
}

func (s *stream) firstOffset() uint64 {
	if len(s.chunks) == 0 {
		return s.next
	}
	return s.chunks[0].first
}

// storeOffset stores a consumer's offset, even if it is lower than the previous one
// (RMS-F-14). The write itself uses an offset in the log (RMS-F-13).
func (s *stream) storeOffset(now time.Time, name string, offset uint64) {
	s.offsets[name] = offset
	s.append(now, 1, 1, nil)
}

// isDuplicate reports whether the named publisher has already used this
// publishing ID or a higher one (RMS-F-02).
func (s *stream) isDuplicate(name string, id uint64) bool {
	if name == "" {
		return false
	}
	q, known := s.sequences[name]
	return known && id <= q.id
}

// startOffset returns the offset of the first chunk to deliver to a
// subscription that starts at p.
func (s *stream) startOffset(p offsetSpec) uint64 {
	switch p.kind {
	case specFirst:
		return 0
	case specLast:
		if at, ok := s.lastChunkOffset(); ok {
			return at
		}
		return s.next
	case specOffset:
		return s.chunkOf(p.value)
	case specTimestamp:
		i := sort.Search(len(s.chunks), func(i int) bool { return s.chunks[i].time >= int64(p.value) })
		if i < len(s.chunks) {
			return s.chunks[i].first
		}
		return s.next
	}
	return s.next
}

// chunkOf returns the first offset of the chunk that holds offset. An offset
// before the log maps to the first chunk, and an offset after it to the next
// chunk to be written (RMS-F-15).
func (s *stream) chunkOf(offset uint64) uint64 {
	if offset >= s.next {
		return s.next
	}
	i := sort.Search(len(s.chunks), func(i int) bool { return s.chunks[i].first > offset })
	if i == 0 {
		return s.firstOffset()
	}
	return s.chunks[i-1].first
}

// chunkAtOrAfter returns the first chunk of messages at or after the offset.
func (s *stream) chunkAtOrAfter(offset uint64) *chunk {
	i := sort.Search(len(s.chunks), func(i int) bool { return s.chunks[i].first >= offset })
	for ; i < len(s.chunks); i++ {
		if s.chunks[i].data != nil {
			return s.chunks[i]
		}
	}
	return nil
}
