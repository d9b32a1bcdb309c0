package fault

import "time"

// Slowness is the latency and bandwidth of a simulated network. The zero value slows
// nothing down.
type Slowness struct {
	// Delay is the latency of each chunk of data, in each direction. On one connection and
	// in one direction, a chunk is sent only after the previous one has arrived. Chunks are
	// therefore neither reordered nor pipelined. From a minute on, a chunk in transit also blocks the
	// opposite direction.
	Delay time.Duration
	// BytesPerSecond limits the bandwidth of each connection, in each direction. Zero means
	// no limit. A chunk arrives all at once, so the connection is silent while a large one is in transit.
	BytesPerSecond int
}
