package dedup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/sleep"
)

// RelayOptions configures a [Relay]. The zero value is a good start.
//
// A relay works in turns. In one turn, it reads a batch of messages from the outbox, publishes
// them and records the results.
type RelayOptions struct {
	// Workers is how many batches the relay works on at once, so that one worker can read the
	// outbox while another publishes. Each worker uses one database connection. Zero means 2.
	Workers int
	// Batch is the most messages that a worker reads from the outbox at once.
	//
	// Zero adapts the limit. It starts at 100, and grows to 2,000 while there is a backlog and the
	// broker keeps up.
	Batch int
	// Bytes limits the total size of the message bodies in one batch. Zero means 4 MiB.
	Bytes int
	// Poll is how often an idle relay looks for messages, delayed ones included.
	//
	// Zero means 1 s. If the store is an [OutboxProber], as PostgreSQL is, zero also makes an idle
	// relay check for new messages every 25 ms, with one small query.
	Poll time.Duration
	// PublishTimeout bounds one Publish. Zero means 10 s.
	PublishTimeout time.Duration
	// StopTimeout is how long the relay may keep publishing its current batches after Run's
	// context has ended. The batches are then canceled, and their messages may be sent again
	// later. Zero means PublishTimeout + 5 s.
	StopTimeout time.Duration
	// Window is how long the broker remembers a dedup ID. Zero means the window in the publisher's
	// Limits. If that is zero too, a message that got no response is resent no matter how much
	// time has passed. The broker may then store duplicates, so consumers need an inbox.
	Window time.Duration
	// Margin is how long before the end of the window the relay stops resending a message. Zero
	// means a tenth of the window, and at most 10 s.
	Margin time.Duration
	// ResendAfterWindow makes the relay keep resending a message with an unknown outcome after
	// the broker's dedup window has ended. The broker may then store the message twice, so set
	// this only if all consumers of the topic have an [Inbox]. By default such a message is
	// held: it stays in the outbox until an operator releases or drops it.
	//
	// Messages that are already held stay held. A [broker.Retry] around the publisher still
	// enforces its own window.
	ResendAfterWindow bool
	// Backoff is the pause before a retry of a message, or of an unavailable broker or store. Zero
	// means 100 ms to 30 s.
	Backoff broker.Backoff
	// Pass lets the later messages of a key overtake a message that the relay has stopped
	// sending (see [OutboxHeld] and [OutboxParked]). By default they wait until an operator
	// decides about that message, with ReleaseOutbox or DropOutbox of [OutboxStore].
	Pass bool
	// Listen, if not nil, subscribes to the store's notifications of new messages. Run calls
	// it in a separate goroutine, and it blocks until its context ends. It calls wake for each
	// notification, and failed for each error. See [DB].Listener.
	Listen func(ctx context.Context, wake func(), failed func(error))
	// ErrorHook gets the store's errors, and the first broker error of each kind in each batch.
	// It may be called concurrently. Nil logs a warning with slog.
	ErrorHook func(error)
	// Rand returns random numbers in [0, 1) for the backoff's jitter. Nil means
	// math/rand/v2.
	Rand func() float64
	// Published, if not nil, is called after each Publish. It is called concurrently and must not
	// block. Package dedup/otel provides one.
	Published func(RelayPublish)
}

// RelayPublish describes one Publish call of a relay.
type RelayPublish struct {
	Messages int
	Took     time.Duration
	// Retried is how many of the messages were tried before. RetryAge is the time since the
	// broker may first have stored the oldest of them. If RetryAge exceeds the window, the
	// broker no longer detects a copy. On a broker without a window, RetryAge counts from
	// Message.Time.
	Retried  int
	RetryAge time.Duration
}

func (o RelayOptions) withDefaults(p broker.Publisher) RelayOptions {
	positive := func(n *int, zero int) {
		if *n <= 0 {
			*n = zero
		}
	}
	some := func(d *time.Duration, zero time.Duration) {
		if *d <= 0 {
			*d = zero
		}
	}
	positive(&o.Workers, 2)
	o.Workers = min(o.Workers, OutboxLanes)
	positive(&o.Bytes, 4<<20)
	some(&o.Poll, time.Second)
	some(&o.PublishTimeout, 10*time.Second)
	some(&o.StopTimeout, o.PublishTimeout+5*time.Second)
	some(&o.Window, p.Limits().Window)
	some(&o.Margin, min(o.Window/10, 10*time.Second))
	o.Margin = min(o.Margin, o.Window/2)
	some(&o.Backoff.Min, 100*time.Millisecond)
	some(&o.Backoff.Max, 30*time.Second)
	o.Backoff.Max = max(o.Backoff.Max, o.Backoff.Min)
	if o.ErrorHook == nil {
		o.ErrorHook = func(err error) { slog.Warn("relay", "error", err) }
	}
	if o.Rand == nil {
		o.Rand = rand.Float64
	}
	return o
}

// Relay sends the messages of an outbox, and deletes those that the broker reports as Stored,
// Duplicate or Accepted. Several relays, in any processes, may share an outbox; each locks
// different shards of it (see [OutboxLanes]).
//
// A message without a response, or one whose relay was killed, is sent again with the same ID.
// The broker drops the copy while it remembers the ID. Shortly before that dedup window ends,
// the relay stops resending and holds the message: it stays in the outbox, with
// [broker.ErrWindowExceeded] as the reason, until an operator decides. [OutboxStore] lists,
// releases and drops held messages. With [RelayOptions].ResendAfterWindow the relay keeps
// resending instead. A message that was never tried is sent however old it is. On a broker
// without a window, consumers need an [Inbox].
//
// A message that the broker refuses permanently, for example as too large, is parked: it stays in
// the outbox and is not retried. The messages of other keys are still sent. If the refusal isn't
// the message's fault (a missing topic or permission), the relay waits and retries.
//
// Each Publish call has at most one message of each key, not counting delayed messages. That
// keeps a message from overtaking an earlier one that fails. A batch with few keys therefore
// takes many round trips.
//
// Don't wrap the publisher in a [broker.Batcher]. If you wrap it in [broker.Retry], set
// [broker.RetryPolicy].EventTime, because Message.Time is when the message was added to the
// outbox, not when it was first sent.
type Relay struct {
	store OutboxStore
	topic string
	to    broker.Publisher
	o     RelayOptions
	wake  chan struct{}
	woken atomic.Uint64 // counts the calls of Wake
	stats relayCounters
	sizer batchSizer
	probe OutboxProber // nil if the relay only polls
	tx    *relayTx     // nil unless the relay is transactional
	// failures counts consecutive turns in which the broker accepted nothing. While it is above
	// zero, a turn tries only one message, so that few messages have an unknown outcome.
	failures atomic.Int32
}

// NewRelay returns a relay from a topic's outbox to a publisher of that topic. The caller still
// closes the publisher. NewRelay panics if the store, the topic or the publisher is missing.
func NewRelay(store OutboxStore, topic string, to broker.Publisher, o RelayOptions) *Relay {
	if store == nil || topic == "" || to == nil {
		panic("dedup: NewRelay without a store, a topic or a publisher")
	}
	return newRelay(store, topic, to, o)
}

func newRelay(store OutboxStore, topic string, to broker.Publisher, o RelayOptions) *Relay {
	r := &Relay{store: store, topic: topic, to: to, o: o.withDefaults(to), wake: make(chan struct{}, 1)}
	if o.Poll <= 0 {
		r.probe, _ = store.(OutboxProber)
	}
	return r
}

// Topic returns the topic that the relay sends to.
func (r *Relay) Topic() string { return r.topic }

// Window returns the dedup window that the relay assumes. It is zero if the broker has none, or
// if it is unknown.
func (r *Relay) Window() time.Duration { return r.o.Window }

// Wake makes the relay look for messages now. It doesn't block.
func (r *Relay) Wake() {
	r.woken.Add(1)
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run sends messages until ctx ends, lets the batches in progress finish within StopTimeout,
// and returns nil. It returns earlier only for a permanent error: [ErrVerify], or a closed
// publisher.
func (r *Relay) Run(ctx context.Context) error {
	run, stop := context.WithCancel(ctx)
	defer stop()
	if err := r.verifyWithRetry(run); err != nil || run.Err() != nil {
		return err
	}
	hard, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()
	var all sync.WaitGroup
	if r.o.Listen != nil {
		all.Go(func() { r.o.Listen(run, r.Wake, r.failed) })
	}
	errs := make([]error, r.o.Workers)
	for i := range errs {
		all.Go(func() {
			defer stop()
			idle := prober{topic: r.topic, pause: probeInterval}
			if i == 0 {
				idle.store = r.probe
			}
			errs[i] = r.runWorker(run, hard, i*OutboxLanes/r.o.Workers, &idle)
		})
	}
	ended := make(chan struct{})
	go func() { defer close(ended); all.Wait() }()
	select {
	case <-ended:
	case <-run.Done():
		timer := time.NewTimer(r.o.StopTimeout)
		defer timer.Stop()
		select {
		case <-ended:
		case <-timer.C:
			cut()
			<-ended
		}
	}
	return errors.Join(errs...)
}

func (r *Relay) failed(err error) {
	r.stats.errors.Add(1)
	r.o.ErrorHook(fmt.Errorf("relay of %s: %w", r.topic, err))
}

func (r *Relay) verify(ctx context.Context) error {
	return withStoreTimeout(ctx, storeTimeout, func(ctx context.Context, _ func()) error { return r.store.VerifyOutbox(ctx) })
}

// verifyWithRetry verifies the store, and retries until it is reachable or ctx ends.
func (r *Relay) verifyWithRetry(ctx context.Context) error {
	for failures := 1; ; failures++ {
		err := r.verify(ctx)
		if err == nil || errors.Is(err, ErrVerify) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		r.failed(err)
		if !sleep.For(ctx, r.delay(failures)) {
			return nil
		}
	}
}

// delay returns the pause after the given number of consecutive failures. It uses only half
// of the jitter, so the pause is at least half of the backoff's current maximum.
func (r *Relay) delay(failures int) time.Duration {
	return r.o.Backoff.Pause(failures, func() float64 { return (1 + r.o.Rand()) / 2 })
}

// runWorker runs one turn after another until ctx ends. A turn in progress is
// cancelled only when hard ends. first is the lane at which the first turn begins its
// search.
func (r *Relay) runWorker(ctx, hard context.Context, first int, idle *prober) error {
	storeFailures := 0
	for ctx.Err() == nil {
		woken, began := r.woken.Load(), time.Now()
		t := r.turn(ctx, hard, first, true)
		first = (first + 1 + int(r.o.Rand()*8)) % OutboxLanes
		wait := r.o.Poll
		if t.err == nil {
			storeFailures = 0
		}
		switch {
		case t.closed != nil:
			return t.closed
		case t.err != nil && ctx.Err() == nil:
			storeFailures++
			r.failed(t.err)
			wait = r.delay(storeFailures)
		case t.broken:
			wait = r.delay(int(r.failures.Load()))
		case t.sent+t.stopped > 0:
			r.Wake() // wake another worker, because more rows may be waiting
			if r.tx != nil && t.sent < r.o.Batch/2 {
				// A transactional turn costs four writes to the store, which can delay the
				// transactions that add messages. After a small batch, pause for as long as the
				// turn took, so that more messages accumulate.
				sleep.For(ctx, min(time.Since(began), r.o.Poll))
			}
			continue
		case r.woken.Load() != woken:
			// Wake was called while this worker was busy, so read the outbox again at once. The
			// new message may have been committed after this worker read its batch. The worker
			// that Wake woke may have missed the message too, because this worker had locked
			// its part of the outbox (see [OutboxLanes]).
			continue
		case t.soon > 0:
			wait = min(wait, t.soon)
		}
		if t.err != nil || t.broken {
			sleep.For(ctx, wait) // new messages don't shorten the pause after a failure
		} else {
			idle.wait(ctx, hard, wait, r.wake)
		}
	}
	return nil
}

// Drain sends messages until none is ready to be sent, and returns how many it sent. It leaves
// the messages that are delayed, that wait for an operator ([StoppedRow]), or that another
// relay has locked. It also returns at the store's first failure, or after a batch of which the
// broker accepted nothing.
func (r *Relay) Drain(ctx context.Context) (int, error) {
	if err := r.verify(ctx); err != nil {
		return 0, err
	}
	sent := 0
	for ctx.Err() == nil {
		t := r.turn(ctx, ctx, 0, false)
		sent += t.sent
		switch {
		case t.closed != nil:
			return sent, t.closed
		case t.err != nil:
			return sent, fmt.Errorf("relay of %s: %w", r.topic, t.err)
		case t.broken:
			return sent, fmt.Errorf("relay of %s: %w", r.topic, t.cause)
		case len(t.rows) == 0:
			return sent, nil
		}
	}
	return sent, context.Cause(ctx)
}

// RelayStats counts a relay's work since it was created. The counters are meant for metrics, and
// are not a consistent snapshot.
type RelayStats struct {
	Stored, Duplicate, Accepted uint64 // confirmed messages, by the broker's verdict
	Unknown                     uint64 // attempts without a response
	Refused                     uint64 // attempts that were refused and will be retried
	Held, Parked                uint64 // messages left for an operator; see [StoppedRow]
	Publishes                   uint64 // Publish calls
	Errors                      uint64 // errors passed to ErrorHook
}

// Add returns the sums of s and o.
func (s RelayStats) Add(o RelayStats) RelayStats {
	return RelayStats{
		Stored: s.Stored + o.Stored, Duplicate: s.Duplicate + o.Duplicate, Accepted: s.Accepted + o.Accepted,
		Unknown: s.Unknown + o.Unknown, Refused: s.Refused + o.Refused, Held: s.Held + o.Held, Parked: s.Parked + o.Parked,
		Publishes: s.Publishes + o.Publishes, Errors: s.Errors + o.Errors,
	}
}

// Sent returns the number of messages that the broker confirmed.
func (s RelayStats) Sent() uint64 { return s.Stored + s.Duplicate + s.Accepted }

type relayCounters struct {
	verdicts          [broker.Refused + 1]atomic.Uint64
	held, parked      atomic.Uint64
	publishes, errors atomic.Uint64
}

// Stats returns the counts so far.
func (r *Relay) Stats() RelayStats {
	n := func(v broker.Verdict) uint64 { return r.stats.verdicts[v].Load() }
	return RelayStats{
		Stored: n(broker.Stored), Duplicate: n(broker.Duplicate), Accepted: n(broker.Accepted),
		Unknown: n(broker.Unknown), Refused: n(broker.Refused), Held: r.stats.held.Load(), Parked: r.stats.parked.Load(),
		Publishes: r.stats.publishes.Load(), Errors: r.stats.errors.Load(),
	}
}
