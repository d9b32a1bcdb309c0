package queue

import (
	"context"
	"errors"
	"math"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// stallTime is how long a consumer may be at its prefetch count while there is credit. Its
// deliveries are then slow or wait for something, and a new consumer uses the credit.
const stallTime = 100 * time.Millisecond

// minQuiet and maxQuiet bound how long a cancel waits for the deliveries that earlier settles
// may still cause. The wait ends as soon as the consumer is at its prefetch count.
const (
	minQuiet = 250 * time.Millisecond
	maxQuiet = 2 * time.Second
)

// flow keeps a consumer on one channel while the receiver streams. Each ack makes room for
// the next message, without a request.
//
// A consumer's prefetch count can't be changed, and two consumers would mix up the queue's
// order. So when the count no longer fits the credit, the consumer is cancelled and another
// one starts. Its count is at most the credit at that time, because the unsettled
// deliveries of earlier consumers don't count against it.
type flow struct {
	r         *receiver
	c         *channel
	more      chan struct{} // holds a token when there is something new
	delivered chan struct{} // likewise, for a cancel

	// Of the current consumer; under the receiver's token.
	tag       string // empty if there is none
	forwarded chan struct{}
	trip      time.Duration // how long it took to start

	mu       sync.Mutex
	arrived  fetched
	credit   int  // of the last Receive, less what it returned
	prefetch int  // of the current consumer; 0 if there is none
	received int  // from the current consumer
	limited  bool // its last prefetch count of deliveries arrived within three round trips
	excess   int  // deliveries in a row that arrived without credit
	resizing bool // a goroutine replaces the consumer
	stopped  bool
	err      error // of a resize, which has closed the channel
}

var _ driver.StreamingReceiver = (*receiver)(nil)

// StartStream implements driver.StreamingReceiver.
func (r *receiver) StartStream() { r.streaming = true }

// StopStream implements driver.StreamingReceiver. If ctx ends first, it continues in the
// background.
func (r *receiver) StopStream(ctx context.Context) {
	f := r.flow
	r.streaming, r.flow = false, nil
	if f == nil {
		return
	}
	f.mu.Lock()
	f.stopped = true
	f.mu.Unlock()
	_, _ = await(ctx, r.c.consume, func() (struct{}, error) { // a failure closes the channel, which requeues too
		if r.acquire(r.life) != nil {
			return struct{}{}, nil
		}
		defer func() { <-r.token }()
		err := f.stop() // what the cancel overtakes would be requeued anyway
		f.c.release(f.take().items)
		return struct{}{}, err
	}, nil)
}

// receiveFlow is the Receive of a streaming receiver without a fixed prefetch count.
func (r *receiver) receiveFlow(ctx context.Context, credit int, out *driver.Batch) error {
	for failures := 0; ; {
		err := r.openFlow(ctx)
		if err == nil {
			err = r.flow.receive(ctx, credit, out)
		}
		switch {
		case out.Len() > 0:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case closed(r.closing):
			return r.closed()
		case err == nil:
		case retriable(err):
			failures++
			r.ReportError(broker.Errorf(broker.ErrUnavailable, err, "receive from %s", r.queue))
			r.pause(ctx, failures)
		default:
			return broker.Errorf(kindOf(err), err, "receive from %s", r.queue)
		}
	}
}

// openFlow sets r.flow, if there is none.
func (r *receiver) openFlow(ctx context.Context) error {
	if r.flow != nil {
		return nil
	}
	if err := r.acquire(ctx); err != nil {
		return err
	}
	if err := r.late; err != nil {
		r.late = nil
		<-r.token
		return err
	}
	r.giveKept()
	c, passed, err := r.renewed(ctx)
	if passed {
		return err
	}
	if err == nil {
		r.flow = &flow{r: r, c: c, more: make(chan struct{}, 1), delivered: make(chan struct{}, 1)}
	}
	<-r.token
	return err
}

// receive returns what has arrived, or waits for it. It doesn't hold the token. It unsets
// r.flow when the channel has closed.
func (f *flow) receive(ctx context.Context, credit int, out *driver.Batch) error {
	r, c := f.r, f.c
	c.sweep(r.c.Now())
	f.mu.Lock()
	if f.credit = credit; credit > 0 {
		f.excess = 0
	}
	f.mu.Unlock()
	var stall <-chan time.Time
	for stalled := false; ; {
		full := f.regulate(stalled)
		if h := f.take(); len(h.items) > 0 && r.hand(c, h, out) == nil {
			return nil
		}
		if !full {
			stall = nil
		} else if stall == nil {
			stall = time.After(stallTime)
		}
		f.mu.Lock()
		resizing := f.resizing
		f.mu.Unlock()
		ended := c.ended
		if resizing {
			ended = nil // the resize may know the cause
		}
		stalled = false
		select {
		case <-f.more:
		case <-stall:
			stall, stalled = nil, true
		case <-ended:
			r.flow = nil
			return f.failure()
		case <-c.s.client.nextContact():
			r.ReportContact()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.closing:
			return r.closed()
		}
	}
}

// failure returns why the channel has closed; nil if that interrupted no consumer.
func (f *flow) failure() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil && f.prefetch > 0 {
		return errors.Join(errChannelOver, f.c.cause)
	}
	return f.err
}

func (f *flow) take() fetched {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.arrived
	f.arrived = fetched{}
	if f.credit <= 0 {
		f.excess += len(h.items)
	}
	f.credit -= len(h.items)
	return h
}

// regulate starts a resize if the prefetch count doesn't fit the credit. Otherwise it
// reports whether there is credit that the consumer can't use.
func (f *flow) regulate(stalled bool) (full bool) {
	unsettled, _ := f.unsettled()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.resizing || !f.c.alive() {
		return false
	}
	free := f.free()
	full = free > 0 && unsettled >= f.prefetch
	grow := f.limited && free > f.prefetch*3/2 || full && (free >= f.prefetch || stalled)
	shrink := f.prefetch > 0 && (f.excess > f.prefetch/8 || f.prefetch > 2*(max(f.credit, 0)+unsettled))
	if !grow && !shrink {
		return full
	}
	f.resizing = f.c.s.client.tasks.Go(func() {
		err := f.resize(!shrink)
		if err != nil {
			err = f.r.broken(f.c, err)
			_ = f.c.close() // an error means that it is closed
		}
		f.mu.Lock()
		f.resizing, f.err = false, err
		f.mu.Unlock()
		wake(f.more)
	})
	return false
}

// unsettled returns how many deliveries of the current consumer are unsettled, and its
// prefetch count.
func (f *flow) unsettled() (n, prefetch int) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.unsettledLocked()
}

// unsettledLocked is unsettled for a caller who holds the channel's mutex.
func (f *flow) unsettledLocked() (n, prefetch int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.received-f.c.tags.counted, 0), f.prefetch
}

// free returns the credit that no delivery has used; f.mu is held.
func (f *flow) free() int {
	if f.stopped {
		return 0
	}
	return min(f.credit-len(f.arrived.items), math.MaxUint16)
}

func (f *flow) available() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.free()
}

// resize replaces the consumer, or only cancels it if there is no credit.
func (f *flow) resize(grow bool) error {
	r, c := f.r, f.c
	if r.acquire(r.life) != nil {
		return nil
	}
	defer func() { <-r.token }()
	if !c.alive() { // a transaction has closed it
		return nil
	}
	end := f.cancel
	if grow {
		end = f.cancelIfFull
	}
	if f.tag != "" {
		if err := end(); err != nil || f.tag != "" {
			return err
		}
	}
	n := f.available()
	if n <= 0 {
		return nil
	}
	if c.qos <= n && n <= 4*c.qos {
		n = c.qos // near enough to save a round trip
	}
	r.count++
	tag := "onceline-" + strconv.Itoa(r.count)
	c.stands.Store(true)
	in, trip, err := c.consume(r.queue, tag, n, nil)
	if err != nil {
		return err
	}
	r.ReportContact()
	f.mu.Lock()
	f.prefetch, f.received, f.excess, f.limited = n, 0, 0, false
	f.mu.Unlock()
	forwarded := make(chan struct{})
	if !c.s.client.tasks.Go(func() { defer close(forwarded); f.forward(in, trip) }) {
		return errClientClosed
	}
	f.tag, f.forwarded, f.trip, c.flow = tag, forwarded, trip, f
	c.mu.Lock()
	c.granted = time.Now()
	c.mu.Unlock()
	return nil
}

// cancel ends the consumer after its last deliveries. The caller holds the token.
//
// A quorum queue requeues the deliveries that a cancel overtakes, out of order and at the
// cost of an attempt (RMQ-F-450). So settles pause, and the cancel waits for the deliveries
// that earlier ones have made room for.
func (f *flow) cancel() error {
	defer f.c.pauseSettles()()
	f.awaitFull(min(max(8*f.trip, minQuiet), maxQuiet))
	return f.stop()
}

// cancelIfFull is cancel before a larger consumer starts. It keeps a consumer that doesn't
// soon reach its prefetch count, because then the queue is the limit.
func (f *flow) cancelIfFull() error {
	defer f.c.pauseSettles()()
	time.Sleep(min(f.trip, maxQuiet) / 8) // the credit rises while the last deliveries are handled
	if n := f.available(); n > f.c.qos {
		if err := f.c.setQos(n); err != nil {
			return err
		}
	}
	if f.awaitFull(min(2*f.trip, maxQuiet)) {
		return f.stop()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.limited = false
	return nil
}

// stop cancels the consumer at once, if there is one.
func (f *flow) stop() error {
	if f.tag == "" {
		return nil
	}
	defer f.c.s.watchdog()()
	err := f.sendCancel()
	if err != nil {
		_ = f.c.close() // otherwise the deliveries might never end
	}
	<-f.forwarded
	f.tag = ""
	f.c.stands.Store(false)
	f.mu.Lock()
	f.prefetch = 0
	f.mu.Unlock()
	return err
}

// sendCancel doesn't wait for the response if the consumer is at its prefetch count, because
// then no delivery is on its way. The mutex keeps a nack from making room meanwhile.
func (f *flow) sendCancel() error {
	f.c.mu.Lock()
	if n, prefetch := f.unsettledLocked(); n >= prefetch {
		defer f.c.mu.Unlock()
		return f.c.ch.Cancel(f.tag, true)
	}
	f.c.mu.Unlock()
	return f.c.ch.Cancel(f.tag, false)
}

// awaitFull reports whether the consumer reaches its prefetch count within limit of the
// last settle.
func (f *flow) awaitFull(limit time.Duration) bool {
	f.c.mu.Lock()
	quiet := time.NewTimer(time.Until(f.c.granted.Add(limit)))
	f.c.mu.Unlock()
	defer quiet.Stop()
	for n, prefetch := f.unsettled(); n < prefetch; n, prefetch = f.unsettled() {
		select {
		case <-f.delivered:
		case <-quiet.C:
			return false
		case <-f.c.ended:
			return false
		case <-f.r.closing:
			return false
		}
	}
	return true
}

// detach returns the consumer's tag, if f has one, to a caller who holds the token and is
// about to close the channel. The flow doesn't report that close as an error.
func (f *flow) detach() (tag string) {
	if f == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.prefetch = 0
	return f.tag
}

// forward buffers a consumer's deliveries. trip is how long it took to start, and so how long
// they may have been on their way.
func (f *flow) forward(in <-chan amqp.Delivery, trip time.Duration) {
	first, started := true, time.Now()
	lap := started
	for d := range in {
		if first {
			first = false
			f.c.mu.Lock()
			f.c.tags.countFrom, f.c.tags.counted = d.DeliveryTag, 0
			f.c.mu.Unlock()
		}
		f.mu.Lock()
		if len(f.arrived.items) == 0 {
			if usual := f.r.lease / 8; f.received >= f.prefetch || time.Since(started) > usual {
				trip = min(trip, usual) // an outage at the start must not shorten every later lease
			}
			f.arrived.since = f.r.c.Now().Add(-trip)
		}
		f.arrived.items = append(f.arrived.items, held{d: d, ch: f.c})
		if f.received++; f.prefetch > 0 && f.received%f.prefetch == 0 {
			f.limited, lap = time.Since(lap) <= 3*trip, time.Now()
		}
		f.mu.Unlock()
		wake(f.more)
		wake(f.delivered)
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
