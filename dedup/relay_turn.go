package dedup

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup/internal/relayhub"
	"github.com/onceline/onceline/internal/sleep"
)

// turn is the state and the result of one turn of a relay. In a turn, the relay takes rows
// from the outbox, publishes them and records the results. A turn may call Publish several
// times, and the rows of one call are a wave.
type turn struct {
	r       *Relay
	run     *relayRun // nil in Drain
	take    OutboxTurn
	woken   uint64          // see [relayRun.enqueue]
	failing bool            // the broker seemed to accept nothing when the turn began
	ctx     context.Context // ends when no further wave is to be sent
	hard    context.Context // cancels the Publish in progress
	began   time.Time       // when the store returned the rows
	until   time.Time       // no wave begins after this

	rows  []OutboxRow
	msgs  []broker.Message
	fates []OutboxFate
	todo  []int          // rows that aren't done, in order
	stuck map[int64]bool // hashes whose later rows have to wait

	wave  []int
	batch []broker.Message
	late  *lateCalls // nil unless the turn ends before a Publish

	sent      int
	again     int           // rows to be retried that reportRetries has not reported
	failedRow *OutboxRow    // the first row to be retried
	soon      time.Duration // the delay of the earliest retry, if any
	broken    bool          // the broker accepted nothing, and the messages were not at fault
	cause     error         // the first error of the broker
	closed    error
	err       error // the store's error
}

// turn takes rows from the outbox, publishes them and records the results. The store searches
// for rows beginning with the lane first. run is nil in Drain, which always passes the same lane.
func (r *Relay) turn(ctx, hard context.Context, first int, run *relayRun) *turn {
	t := &turn{r: r, run: run, ctx: ctx, hard: hard}
	leave, ok := r.o.Gate()
	if !ok {
		return t
	}

	length := r.o.PublishTimeout / 2
	if r.o.Window > 0 {
		length = min(length, r.o.Window/4) // leaves time for every first attempt
	}
	bound := length + r.o.PublishTimeout // the last wave's Publish included
	t.take = OutboxTurn{Topic: r.topic, First: first, Bytes: r.sizer.byteLimit(&r.o), Bound: bound, Guard: r.o.Window > 0, Pass: r.o.Pass}
	t.take.Rows, t.take.Lanes = r.sizer.limits(&r.o)
	if run != nil && run.pacer.isCollecting() {
		t.take.Lanes = OutboxLanes
	}
	priority := relayhub.Normal
	t.failing = r.failing(run)
	if t.failing {
		t.take.Rows, priority = 1, relayhub.Failing
		if run != nil {
			// While the broker is failing, a turn tries only one row. Take it from a
			// different lane each time. Otherwise the oldest rows would always be chosen,
			// and if only they fail, for example because one partition is down, no other row
			// would be sent.
			t.take.Lanes = 1
		}
	}
	if r.tx != nil {
		r.tx.turn.lock()
		defer r.tx.turn.unlock()
		t.ensureTransactor()
		t.take.Lanes, t.take.Bound, t.take.Owner = OutboxLanes, r.o.PublishTimeout+settleTimeout, r.tx.term
	}
	if t.err == nil && t.closed == nil && !t.broken {
		dequeue := func() uint64 { return 0 }
		if run != nil && !t.failing { // a failing turn may wait for long
			dequeue = run.enqueue()
		}
		err := r.withConnection(ctx, priority, func() error {
			t.woken = dequeue()
			return t.relayRows(length)
		})
		dequeue()
		t.err = errors.Join(t.err, err)
	}
	t.judgeBroker(t.began)
	if t.late != nil {
		run.finishLate(t, leave)
	} else {
		leave()
	}
	return t
}

// relayRows has the store pass rows to the turn, and record their fates. No wave begins later than
// length after the rows were read.
func (t *turn) relayRows(length time.Duration) error {
	// The store records the results even if publishing was canceled.
	store, end := outlive(t.hard, settleTimeout)
	defer end()
	return withStoreTimeout(store, t.take.Bound+storeTimeout, func(ctx context.Context, _ func()) error {
		_, err := t.r.store.RelayOutbox(ctx, t.take, func(rows []OutboxRow) []OutboxFate {
			t.began = time.Now()
			t.until = t.began.Add(length)
			if t.run != nil {
				t.run.pacer.noteRead(rows)
			}
			if t.r.tx != nil {
				t.transact(rows)
			} else {
				t.send(rows)
			}
			t.r.sizer.observe(t.take.Rows, t.sent, time.Since(t.began), length/20)
			if t.late == nil {
				t.r.sizer.observeUpload(t, time.Since(t.began))
			}
			return t.fates
		})
		return err
	})
}

// judgeBroker updates the relay's view of the broker with the turn's result. A failure doesn't
// count if the broker has accepted another turn's message after began.
func (t *turn) judgeBroker(began time.Time) {
	switch {
	case t.sent > 0:
		t.r.health.accepted()
		t.broken = false
	case !t.broken:
	case t.run != nil && t.failedRow != nil && t.r.health.acceptedAfter(began):
		t.broken = false
	default:
		t.r.health.failed(t.failedRow)
	}
}

// full reports whether the turn came near a limit on its rows or lanes, so that more rows may be
// waiting.
func (t *turn) full() bool {
	var lanes uint64
	for i := range t.rows {
		lanes |= 1 << (uint(t.rows[i].Lane) % OutboxLanes)
	}
	return len(t.rows) >= t.take.Rows/2 || t.bodyBytes() >= t.take.Bytes || t.r.tx == nil && bits.OnesCount64(lanes) >= t.take.Lanes
}

func (t *turn) bodyBytes() (n int) {
	for i := range t.rows {
		n += len(t.rows[i].Body)
	}
	return n
}

// smallBatch is a number of rows that a store reads from each lane, if the lane has them.
const smallBatch = 32

// complete reports whether a turn that wasn't full has left no row that can be sent. A row that was
// tried before may have blocked others.
func (t *turn) complete() bool {
	return len(t.rows) < smallBatch && t.sent == len(t.rows) && !slices.ContainsFunc(t.rows, func(r OutboxRow) bool { return r.Attempts > 0 })
}

// holds reports whether the relay stops resending a message at the end of the dedup window, and
// leaves it to an operator. With ResendAfterWindow it does not, but it still records its
// attempts, because other relays and RelayPublish.RetryAge need them.
func (r *Relay) holds() bool { return r.o.Window > 0 && !r.o.ResendAfterWindow }

// settleTimeout is how long the store may take to record the results of a
// canceled turn.
const settleTimeout = 5 * time.Second

// outlive returns a context that lasts longer than ctx, by the given duration. Calling
// end cancels it at once.
func outlive(ctx context.Context, by time.Duration) (_ context.Context, end func()) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		sleep.For(longer, by)
		cancel()
	})
	return longer, func() { cancel(); stop() }
}

// send publishes rows with as many Publish calls as their order requires, and
// stores each row's result in t.fates.
func (t *turn) send(rows []OutboxRow) {
	t.decode(rows)
	for len(t.todo) > 0 && !t.broken && t.closed == nil && t.late == nil && t.ctx.Err() == nil && time.Now().Before(t.until) && !t.r.isPaused() {
		t.pickWave()
		if len(t.wave) == 0 {
			continue
		}
		sent := t.sent
		if t.mayEndEarly() {
			t.publishConcurrently()
		} else {
			c := t.newCall(t.wave)
			t.r.publish(t.hard, c)
			t.recordCall(c)
		}
		t.broken = t.again > 0 && t.sent == sent
		t.reportRetries(len(t.wave))
		if t.r.hub != nil && time.Since(t.began) >= shortPatience && t.r.hub.Waiting() > 0 {
			return // another topic gets the connection
		}
	}
}

// decode converts rows to messages, and parks the unreadable ones.
func (t *turn) decode(rows []OutboxRow) {
	t.rows, t.fates, t.msgs = rows, make([]OutboxFate, len(rows)), make([]broker.Message, len(rows))
	t.stuck, t.todo = map[int64]bool{}, make([]int, 0, len(rows))
	for i := range rows {
		m, err := rows[i].message()
		t.msgs[i] = m
		if err != nil {
			t.stop(i, OutboxParked, err)
			continue
		}
		t.todo = append(t.todo, i)
	}
}

// pickWave selects the rows of the next Publish: the first row of each key that isn't
// blocked, and all rows without a key. A row whose dedup window has ended is marked
// OutboxHeld instead.
func (t *turn) pickWave() {
	t.wave = t.wave[:0]
	rest := t.todo[:0]
	var taken map[int64]bool
	for _, i := range t.todo {
		hash := t.rows[i].Hash
		switch {
		case hash != 0 && t.stuck[hash]: // it stays in the outbox
		case hash != 0 && taken[hash]:
			rest = append(rest, i)
		case t.isExpired(i):
			t.stop(i, OutboxHeld, broker.Errorf(broker.ErrWindowExceeded, nil, "the broker may have stored it %v ago, and remembers its ID for %v less %v",
				t.age(i).Round(time.Millisecond), t.r.o.Window, t.r.o.Margin))
		default:
			if hash != 0 {
				if taken == nil {
					taken = map[int64]bool{}
				}
				taken[hash] = true
			}
			t.wave = append(t.wave, i)
		}
	}
	t.todo = rest
}

// age returns the time since the first attempt that may have stored row i in
// the broker.
func (t *turn) age(i int) time.Duration { return t.rows[i].Age + time.Since(t.began) }

// timeLeft returns how much longer row i may be tried.
func (t *turn) timeLeft(i int) time.Duration { return t.r.o.Window - t.r.o.Margin - t.age(i) }

// isExpired reports whether too little of row i's window is left for an attempt. That is never
// true of a first attempt, because a turn starts its last Publish within a quarter of the window,
// and Margin is at most half of the window.
func (t *turn) isExpired(i int) bool {
	return t.r.holds() && t.timeLeft(i) < min(t.r.o.Window/20, time.Second)
}

// stop gives row i the state OutboxHeld or OutboxParked, so that it is no
// longer retried, and reports the reason. Unless Pass is set, it also blocks
// the later rows of the key.
func (t *turn) stop(i int, state OutboxState, reason error) {
	t.fates[i] = OutboxFate{State: state, Reason: storableText(reason)}
	if state == OutboxHeld {
		t.r.stats.held.Add(1)
	} else {
		t.r.stats.parked.Add(1)
	}
	if hash := t.rows[i].Hash; hash != 0 && !t.r.o.Pass {
		t.stuck[hash] = true
	}
	t.r.failed(fmt.Errorf("message %q is %v: %w", t.rows[i].ID, state, reason))
}

// storableText returns the text of err in a form that every store accepts.
func storableText(err error) string {
	s := err.Error()
	if len(s) > 500 {
		s = s[:500] + "…"
	}
	b := make([]rune, 0, len(s))
	for _, c := range s { // also makes it valid UTF-8
		if c != 0 {
			b = append(b, c)
		}
	}
	return string(b)
}
