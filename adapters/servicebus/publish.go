package servicebus

import (
	"context"
	"errors"
	"sync"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"

	"github.com/onceline/onceline/broker"
)

// sending is one call of Publish.
type sending struct {
	p        *publisher
	fails    int // transfers that found their link dead
	ctx      context.Context
	cancel   context.CancelFunc
	msgs     []broker.Message
	receipts []broker.Receipt
	why      error // for which the rest of the call is not sent
	out      outgoing
	attempts attempts
	attempt  *attempt // the last transfer's
}

var sendings = sync.Pool{New: func() any { return new(sending) }}

// Publish packs the messages into as few batches as the service's limit of size
// allows, and sends one after the other, each once: a batch is one AMQP transfer
// with one answer (SB-F-10). A batch that is refused for what is in it is sent
// again in halves, so that one bad message harms no other.
func (p *publisher) Publish(ctx context.Context, msgs []broker.Message, receipts []broker.Receipt) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := sendings.Get().(*sending)
	s.p, s.ctx, s.cancel, s.msgs, s.receipts = p, ctx, cancel, msgs, receipts
	o := &outer{soft: ctx, life: p.life}
	s.attempts = attempts{soft: ctx, outer: o, once: true}
	p.enter(s)
	for from := 0; from < len(msgs); {
		n, ok := s.chunk(from, len(msgs))
		from += n
		if !ok {
			s.refuse(from, len(msgs), s.why)
			break
		}
	}
	p.leave(s)
	o.end()
	s.out.properties.GroupID, s.out.data[0], s.out.msg.ApplicationProperties = nil, nil, nil
	*s = sending{out: s.out}
	sendings.Put(s)
}

// enter makes the call known to Close, which cancels it when it gives up.
func (p *publisher) enter(s *sending) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls[s] = struct{}{}
	if p.life.Err() != nil {
		s.cancel()
	}
}

func (p *publisher) leave(s *sending) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.calls, s)
}

// chunk sends as many of the messages in [from, to) as fit in one batch, gives
// them their receipts, and returns their number. ok is false if there is no use
// in sending more.
func (s *sending) chunk(from, to int) (n int, ok bool) {
	sender, batch, err := s.p.batch(s.ctx, &s.attempts)
	if err != nil {
		// Nothing of it left; nor will what is behind it.
		s.why = err
		s.refuse(from, to, err)
		return to - from, false
	}
	s.p.mu.Lock()
	sessions := s.p.sessions
	s.p.mu.Unlock()
	for from+n < to {
		m := &s.msgs[from+n]
		s.out.set(m, sessions, n == 0)
		if err := batch.AddAMQPAnnotatedMessage(&s.out.msg, nil); err != nil {
			if n == 0 {
				return 1, s.alone(sender, from, err)
			}
			break
		}
		n++
	}
	return n, s.send(sender, batch, from, from+n, sessions)
}

// alone sends a message that fits in no batch by itself: an entity may admit
// larger messages than batches (SB-F-11).
func (s *sending) alone(sender *azservicebus.Sender, i int, err error) (ok bool) {
	if !errors.Is(err, azservicebus.ErrMessageTooLarge) {
		s.receipts[i] = broker.Receipt{Verdict: broker.Refused, Err: broker.Errorf(broker.ErrInvalid, err, "publish %q to %s", s.msgs[i].ID, s.p.topic)}
		return true
	}
	s.attempt, err = s.attempts.call(func(ctx context.Context) error { return sender.SendAMQPAnnotatedMessage(ctx, &s.out.msg, nil) })
	if s.foundDead(sender, err) {
		return s.all(i, i+1)
	}
	return s.conclude(sender, i, i+1, err)
}

func (s *sending) send(sender *azservicebus.Sender, batch *azservicebus.MessageBatch, from, to int, sessions bool) (ok bool) {
	var err error
	s.attempt, err = s.attempts.call(func(ctx context.Context) error { return sender.SendMessageBatch(ctx, batch, nil) })
	switch {
	case err == nil:
		return s.conclude(sender, from, to, nil)
	case s.foundDead(sender, err):
	case !refused(err):
		return s.conclude(sender, from, to, err)
	case !sessions && needsSession(err) && s.keyless(from, to):
		s.p.mu.Lock()
		s.p.sessions = true
		s.p.mu.Unlock()
	case to-from > 1 && personal(kindOf(err)):
		mid := from + (to-from)/2
		return s.all(from, mid) && s.all(mid, to)
	default:
		return s.conclude(sender, from, to, err)
	}
	return s.all(from, to)
}

// foundDead reports whether a transfer never left because its link or connection
// was gone before, and may be made again over a new one.
func (s *sending) foundDead(sender *azservicebus.Sender, err error) bool {
	if err == nil || refused(err) || s.attempt.has(handing) || s.ctx.Err() != nil || kindOf(err) != broker.ErrUnavailable {
		return false
	}
	s.p.discard(sender)
	s.fails++
	return s.fails < reopenTries
}

// all sends the messages in [from, to), and gives each its receipt.
func (s *sending) all(from, to int) (ok bool) {
	for from < to {
		n, ok := s.chunk(from, to)
		from += n
		if !ok {
			s.refuse(from, to, s.why)
			return false
		}
	}
	return true
}

// personal reports whether a refusal may concern one message of a batch, and not
// the sender or the entity.
func personal(kind error) bool {
	switch kind {
	case broker.ErrRefused, broker.ErrInvalid, broker.ErrTooLarge, broker.ErrUnsupported:
		return true
	}
	return false
}

func (s *sending) keyless(from, to int) bool {
	for i := from; i < to; i++ {
		if s.msgs[i].Key == "" {
			return true
		}
	}
	return false
}

// conclude gives the messages of one transfer their receipts: all of them the
// same, for the service takes or refuses it as one. ok is false where the next
// transfer would meet the same.
func (s *sending) conclude(sender *azservicebus.Sender, from, to int, err error) (ok bool) {
	if err == nil {
		for i := from; i < to; i++ {
			s.receipts[i] = broker.Receipt{Verdict: broker.Accepted}
		}
		return true
	}
	s.why = err
	if refused(err) {
		s.refuse(from, to, err)
		return personal(kindOf(err))
	}
	if s.ctx.Err() == nil {
		s.p.discard(sender)
	}
	if !s.attempt.has(handing) {
		s.refuse(from, to, err)
		return false
	}
	cause := err
	if s.ctx.Err() != nil {
		cause = context.Cause(s.ctx)
	}
	unknown := broker.Errorf(broker.ErrUnknownOutcome, cause, "publish to %s", s.p.topic)
	for i := from; i < to; i++ {
		s.receipts[i] = broker.Receipt{Err: unknown}
	}
	return false
}

// refuse is the receipt of messages that surely aren't stored.
func (s *sending) refuse(from, to int, err error) {
	if from >= to {
		return
	}
	kind := broker.ErrUnavailable
	switch {
	case s.p.life.Err() != nil:
		kind, err = broker.ErrClosed, nil
	case err == nil:
	case s.ctx.Err() != nil && cancelled(err):
		err = context.Cause(s.ctx)
	default:
		kind = kindOf(err)
	}
	if kind == broker.ErrLeaseLost {
		kind = broker.ErrRefused // of a publish it means nothing
	}
	for i := from; i < to; i++ {
		if s.receipts[i] == (broker.Receipt{}) {
			s.receipts[i] = broker.Receipt{Verdict: broker.Refused, Err: broker.Errorf(kind, err, "publish %q to %s", s.msgs[i].ID, s.p.topic)}
		}
	}
}
