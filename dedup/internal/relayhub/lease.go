package relayhub

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// Lease is a request that a transaction's commit reserve the rows that the transaction has added.
type Lease struct {
	Topic    string
	Reason   string // begins with [LeaseReason]; see [Late].Pending
	Duration time.Duration
	// Guard requires the store to record the time of the rows' first attempt.
	Guard bool
}

// LeaseReason begins the reason of a row that its commit has leased.
const LeaseReason = "its writer is sending it"

// Added describes the rows that a transaction has added to one topic.
type Added struct {
	Rows, Bytes int
	Began       time.Time // when the transaction began, including its wait for a connection
}

// LeaseAtCommit offers the rows that tx has added to the topic's relay. It must follow the last
// statement of tx. The caller must call end after the transaction. If end returns false after a commit,
// the caller must wake the relay.
func (h *Hub) LeaseAtCommit(tx any, topic string, added Added) (end func(committed bool) (isTaken bool)) {
	var endLease func(committed bool)
	for _, s := range h.subscribersOf(topic) {
		if s.Lease != nil {
			endLease = s.Lease(tx, added)
			break
		}
	}

	return func(committed bool) bool {
		if committed {
			h.Leases.observeTransaction(time.Since(added.Began))
		}
		if endLease != nil {
			endLease(committed)
		}
		return endLease != nil
	}
}

// A lease makes its transaction longer, and a turn sends several rows at once. So turns take over when
// the transactions of all processes overlap. Writers that run as fast as they can overlap with and without
// leases. Their rate would be a worse signal, because the cost of the leases can keep it below any limit.
//
// The load is an amount of time. Each new row adds a transaction's duration, divided by maxOverlap, and
// the time that has passed is subtracted.
const (
	// maxOverlap is the mean number of open transactions from which the load rises. Two writers exceed it.
	maxOverlap = 1.75
	// maxRowLoad is the most that a row adds. So 100 rows a second are light, however long transactions are.
	maxRowLoad = 10 * time.Millisecond
	// The load is light below lightLoad. A higher maxLoad would leave more rows to turns after each burst.
	lightLoad = 300 * time.Millisecond
	maxLoad   = 400 * time.Millisecond
	// loadLifetime is longer than the pause between two checks of a busy outbox.
	loadLifetime = 400 * time.Millisecond

	// The horizon is read again after horizonRows rows. After maxHorizonRows, it is no longer trusted.
	horizonRows    = 250
	maxHorizonRows = 1000
	// horizonRetry is the pause between two readings of a horizon that is behind.
	horizonRetry = time.Second
	// maxHorizonAge is the number of transactions by which a horizon can be behind in any case.
	maxHorizonAge = 2000
)

// Horizon describes the deleted rows that the database must keep. Its fields are transaction IDs.
type Horizon struct {
	Oldest int64 // the rows that this transaction or a later one has deleted are kept
	Next   int64 // the next ID to be assigned
}

// LeasePolicy decides whether a store's commits should lease their rows. They should not under a heavy
// load, and not beside a long transaction: no floor lets a lookup skip the leased rows that the database
// then keeps. It is safe for concurrent use.
type LeasePolicy struct {
	mu      sync.Mutex
	highest int64 // the highest seq that was observed
	load    time.Duration
	loadAt  time.Time
	// transaction is a moving average of the durations of this process's transactions, or 0 before the first.
	transaction time.Duration

	horizon    Horizon
	horizonSeq int64 // highest, when horizon was read
	horizonAt  time.Time
	isReading  bool
	isRecent   bool // no long transaction holds horizon back
}

// Observe records the seq of a new row. The seqs reveal the load of all processes.
func (p *LeasePolicy) Observe(seq int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch isRestarted := seq < p.highest-lateRows; {
	case p.highest == 0, isRestarted:
		p.horizonSeq = seq
	case seq <= p.highest:
		return
	default:
		rowLoad := min(cmp.Or(p.transaction.Seconds(), 1)/maxOverlap, maxRowLoad.Seconds())
		load := (p.load - time.Since(p.loadAt)).Seconds() + rowLoad*float64(seq-p.highest)
		p.load = time.Duration(min(max(load, 0), maxLoad.Seconds()) * float64(time.Second))
	}
	p.highest = seq
	p.loadAt = time.Now()
}

// observeTransaction records the duration of a transaction that has committed new rows.
func (p *LeasePolicy) observeTransaction(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transaction = cmp.Or(p.transaction, took)
	p.transaction += (took - p.transaction) / 8
}

// lastRowAt returns when a new row was last observed.
func (p *LeasePolicy) lastRowAt() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loadAt
}

// Allows reports whether a commit should lease its rows. If mustRead is true, the caller must call
// [LeasePolicy.ReadHorizon], for which the commit need not wait.
func (p *LeasePolicy) Allows() (ok, mustRead bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.load >= lightLoad && time.Since(p.loadAt) < loadLifetime {
		return false, false
	}

	rows := p.highest - p.horizonSeq
	isDue := rows >= horizonRows || !p.isRecent && time.Since(p.horizonAt) >= horizonRetry
	mustRead = isDue && !p.isReading
	p.isReading = p.isReading || mustRead
	return p.isRecent && rows < maxHorizonRows, mustRead
}

// ReadHorizon records the result of read. An error only leaves the rows to turns.
func (p *LeasePolicy) ReadHorizon(ctx context.Context, read func(context.Context) (Horizon, error)) {
	query, done := queryContext(ctx)
	defer done()
	h, err := read(query)

	p.mu.Lock()
	defer p.mu.Unlock()
	// Other databases of a busy server use up IDs too. So it is enough that the transactions of a recent
	// reading have ended.
	hasRecentReading := p.horizon.Next > 0 && p.highest-p.horizonSeq < maxHorizonRows
	hasAdvanced := hasRecentReading && h.Oldest >= p.horizon.Next
	p.isRecent = err == nil && (hasAdvanced || h.Next-h.Oldest < maxHorizonAge)
	p.horizon = h
	p.horizonSeq = p.highest
	p.horizonAt = time.Now()
	p.isReading = false
}
