package broker

import (
	"context"
	"sync"
	"time"
)

// consumer is one Consume under way. All its state is under mu; the settler, the
// heart and the workers are its goroutines.
type consumer struct {
	r   Receiver
	h   Handler
	o   ConsumeOptions
	ctx context.Context // the caller's: ends receiving

	adaptive  bool // the window is measured, and o.MaxInFlight is only its least limit
	streaming bool // the receiver is a Streamer, and streams

	handling  context.Context // of the handlers: ends with the drain timeout
	handleEnd context.CancelCauseFunc
	settling  context.Context // of the settles: ends when Consume gives up
	settleEnd context.CancelFunc
	undrain   func() bool // takes back the AfterFunc of ctx

	mu          sync.Mutex
	work        sync.Cond // a task is ready, or it is over
	room        sync.Cond // there is room for deliveries, or ctx ended
	ready       queue
	tails       map[string]*task  // the last unfinished task of each key
	blocked     map[string]*block // keys with a failed message on its way back
	hand        ring              // all tasks in hand
	inFlight    int
	running     int
	calls       uint64 // of Receive, begun
	draining    bool   // nothing new is started
	received    bool   // nothing new comes
	over        bool   // the goroutines end
	attempts    attempts
	limits      ReceiverLimits // as of the last Receive
	window      window
	request     request // the latest
	pace        pace
	finished    []*task   // for the settler
	nextBeat    time.Time // when the heart wakes by itself
	fixedLeases bool      // the hook knows that leases can't be extended

	idle       chan struct{} // closed when all that was received is done with
	wakeSettle chan struct{}
	wakeHeart  chan struct{}
	workers    sync.WaitGroup
	others     sync.WaitGroup // settler and heart
}

// task is a delivery in hand. Those of one Receive share a slab.
type task struct {
	d      *Delivery
	next   *task // in the ready queue
	after  *task // the next of its key
	before *task // in the ring of all in hand, as is behind
	behind *task
	stage  stage
	size   int     // of the body as it arrived
	worker *worker // while running

	returned *returned // its place in the block of its key, while it is being returned
	hurry    bool      // the message before it is back: it need not wait out its delay

	deadline  time.Time // of the lease; zero: none, or it can't be kept
	margin    time.Duration
	beat      time.Time // when it is to be extended
	extending bool      // an Extend is under way
	fixed     bool      // its lease can't be extended
	lost      bool      // its lease is lost

	acking bool // counted in window.acking
	action Action
	delay  time.Duration
	reason string
	due    time.Time // when the settle, or a resting one's handler, is to be tried (again)
	tries  int       // answers lost
}

type stage uint8

const (
	waiting  stage = iota // in the ready queue or behind another of its key
	running               // its handler runs
	ended                 // for the settler
	held                  // given back when its delay is over, here
	resting               // handled again when its delay is over, with its key behind it
	settles               // a settle is under way or was sent
	released              // out of hand
)

func newConsumer(ctx context.Context, r Receiver, h Handler, o ConsumeOptions) *consumer {
	c := &consumer{r: r, h: h, o: o.withDefaults(), ctx: ctx, limits: limitsOf(r), tails: map[string]*task{}, blocked: map[string]*block{},
		idle: make(chan struct{}), wakeSettle: make(chan struct{}, 1), wakeHeart: make(chan struct{}, 1)}
	c.adaptive = o.MaxInFlight <= 0 && o.Semantics == AtLeastOnce
	c.window.since = time.Now()
	c.work.L, c.room.L = &c.mu, &c.mu
	values := context.WithoutCancel(ctx)
	c.handling, c.handleEnd = context.WithCancelCause(values)
	c.settling, c.settleEnd = context.WithCancel(values)
	return c
}

func limitsOf(r Receiver) (l ReceiverLimits) {
	provides(r, &l)
	return l
}

func (c *consumer) start() {
	for range c.o.Workers {
		c.workers.Go(func() { c.labour(&worker{}) })
	}
	c.others.Go(c.settleAll)
	c.others.Go(c.heart)
	c.undrain = context.AfterFunc(c.ctx, c.drain)
}

// accept takes what a Receive brought into hand.
func (c *consumer) accept(ds []Delivery, call uint64) {
	acked := c.o.Semantics == AtMostOnce && c.ctx.Err() == nil
	if acked {
		ds = c.ackFirst(ds)
	}
	tasks := make([]task, len(ds))
	limits := limitsOf(c.r)
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limits = limits; limits.FixedLease && len(ds) > 0 {
		c.pace.received(ds, now)
	}
	giveBack := !acked && (c.draining || c.ctx.Err() != nil)
	for i := range tasks {
		t := &tasks[i]
		t.d, t.fixed = &ds[i], limits.FixedLease && !ds[i].Lease.IsZero()
		c.hand.add(t)
		c.inFlight++
		if c.o.Semantics == AtLeastOnce {
			c.arm(t, t.d.Lease, now)
		}
		t.size = len(t.d.Body)
		c.window.added(t)
		if giveBack {
			c.give(t, 0)
			continue
		}
		c.admit(t, call)
	}
	c.expire(call)
}

// give hands t to the settler to be given back.
func (c *consumer) give(t *task, delay time.Duration) {
	t.action, t.delay = Nack, delay
	c.finish(t)
}

// finish hands t to the settler.
func (c *consumer) finish(t *task) {
	t.stage = ended
	c.finished = append(c.finished, t)
	if len(c.finished) == 1 {
		wake(c.wakeSettle)
	}
}

// release lets go of t.
func (c *consumer) release(t *task) {
	if t.stage == released {
		return
	}
	t.stage = released
	if r := t.returned; r != nil && r.task == t {
		r.task, r.until = nil, c.calls
	}
	c.hand.remove(t)
	c.inFlight--
	c.window.bytes -= t.size
	if t.acking {
		c.window.acking--
	}
	c.freed()
	c.checkIdle()
}

func (c *consumer) checkIdle() {
	if c.received && c.inFlight == 0 {
		c.received = false // once
		close(c.idle)
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// queue is a list of ready tasks.
type queue struct {
	head, tail *task
	len        int
}

func (q *queue) push(t *task) {
	if q.head == nil {
		q.head = t
	} else {
		q.tail.next = t
	}
	q.tail = t
	q.len++
}

func (q *queue) pop() *task {
	t := q.head
	if t != nil {
		q.head, t.next = t.next, nil
		q.len--
	}
	return t
}

// ring is the list of all tasks in hand.
type ring struct{ first *task }

func (r *ring) add(t *task) {
	t.behind = r.first
	if r.first != nil {
		r.first.before = t
	}
	r.first = t
}

func (r *ring) remove(t *task) {
	if t.before != nil {
		t.before.behind = t.behind
	} else {
		r.first = t.behind
	}
	if t.behind != nil {
		t.behind.before = t.before
	}
	t.before, t.behind = nil, nil
}
