package stream

import (
	"errors"
	"maps"
	"time"
)

// Log is a handle on one stream, through which package rabbitmq publishes and
// consumes for AMQP 0-9-1 clients. Two Logs of the same stream compare equal.
// All methods are safe for concurrent use.
type Log struct {
	server *Server
	stream *stream
}

// Generation returns a counter that increases whenever a stream is created or
// deleted.
func (s *Server) Generation() uint64 { return s.generation.Load() }

// Logs returns the streams of a virtual host by name.
func (s *Server) Logs(vhost string) map[string]Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	logs := map[string]Log{}
	for k, stream := range s.streams {
		if k.vhost == vhost {
			logs[k.name] = Log{s, stream}
		}
	}
	return logs
}

// Arguments returns the retention settings, as [Server.Create] takes them.
func (l Log) Arguments() map[string]string { return maps.Clone(l.stream.args) }

// Len returns the number of messages.
func (l Log) Len() int64 {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	return l.stream.messageCount()
}

// Append stores a message, which stream clients expect to be encoded as AMQP 1.0.
func (l Log) Append(message []byte) {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	l.stream.append(l.server.clock.Now(), 1, 1, append(put32(nil, uint32(len(message))), message...))
}

// Delete deletes the stream and notifies its publishers and subscribers.
func (l Log) Delete() {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	if l.server.streams[l.stream.key] == l.stream {
		l.server.dropStreamLocked(l.stream)
	}
}

// Watch calls f after each new chunk of messages, and after the stream's
// deletion. It replaces the function of an earlier Watch. f must not block or
// call the server.
func (l Log) Watch(f func()) {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	l.stream.watch = f
}

// Last returns the offset of the last chunk of messages.
func (l Log) Last() uint64 { return l.find(offsetSpec{kind: specLast}) }

// Next returns the offset that the next write to the stream will have.
func (l Log) Next() uint64 { return l.find(offsetSpec{kind: specNext}) }

// At returns the offset of the first chunk stored at or after t.
func (l Log) At(t time.Time) uint64 { return l.find(offsetSpec{specTimestamp, uint64(t.UnixMilli())}) }

// Since returns the offset of the first chunk that is no older than age, such
// as "1h" or "7D". It returns false if age is invalid.
func (l Log) Since(age string) (uint64, bool) {
	d, ok := parseAge(age)
	return l.At(l.server.clock.Now().Add(-d)), ok
}

func (l Log) find(p offsetSpec) uint64 {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	return l.stream.startOffset(l.server.adjustStart(p))
}

// Record is a stored message. Data must not be changed.
type Record struct {
	Offset uint64
	Data   []byte
}

// Read returns the next messages at or after offset, up to the end of their chunk. It
// returns none at the end of the stream, and an error for a compressed or malformed batch.
func (l Log) Read(offset uint64) ([]Record, error) {
	l.server.mu.Lock()
	c := l.stream.chunkAtOrAfter(l.stream.chunkOf(offset))
	l.server.mu.Unlock()
	if c == nil {
		return nil, nil
	}
	var records []Record
	at := c.first
	add := func(from *cursor) {
		if data := from.bytes(); at >= offset {
			records = append(records, Record{at, data})
		}
		at++
	}
	for entries := (cursor{b: c.data}); len(entries.b) > 0; {
		if entries.b[0]&0x80 == 0 {
			add(&entries)
			continue
		}
		kind, n, _ := entries.u8(), entries.u16(), entries.u32()
		batch := cursor{b: entries.bytes()}
		if at+uint64(n) <= offset {
			at += uint64(n)
			continue
		}
		for range n {
			add(&batch)
		}
		if kind&0x70 != 0 || batch.bad {
			return nil, errors.New("a sub-entry batch is compressed or malformed")
		}
	}
	return records, nil
}
