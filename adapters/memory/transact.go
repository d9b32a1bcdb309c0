package memory

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// holder is the broker's state for one transactor ID. The broker's lock guards it.
type holder struct {
	epoch    uint64                  // incremented each time the ID is opened
	number   uint64                  // number of the latest transaction
	prepared map[uint64]*transaction // prepared, and not yet committed or aborted
	ended    map[uint64]bool         // whether each recent transaction was committed
}

// keptEnds is how many transaction outcomes the broker remembers for one ID.
const keptEnds = 1000

func (h *holder) endLocked(number uint64, committed bool) {
	delete(h.prepared, number)
	h.ended[number] = committed
	delete(h.ended, number-keptEnds)
}

// transactor is a driver.Transactor.
type transactor struct {
	c     *conn
	id    string
	epoch uint64
	done  chan struct{}
	open  *transaction // guarded by the broker's lock
}

// OpenTransactor implements [driver.Transacting].
func (c *conn) OpenTransactor(_ context.Context, id string, o broker.TransactorOptions) (driver.Transactor, error) {
	b := c.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := c.readyLocked("open transactor", id); err != nil {
		return nil, err
	}
	if o.Timeout != 0 {
		return nil, broker.Errorf(broker.ErrUnsupported, nil, "open transactor %s: the memory broker has no transaction timeout; remove the option", id)
	}
	h := b.holders[id]
	if h == nil {
		h = &holder{prepared: map[uint64]*transaction{}, ended: map[uint64]bool{}}
		b.holders[id] = h
	}
	h.epoch++
	now := b.beginLocked()
	for _, x := range h.prepared {
		x.undoLocked(now)
	}
	b.armTimerLocked(now)
	return &transactor{c: c, id: id, epoch: h.epoch, done: make(chan struct{})}, nil
}

func (t *transactor) Scope() broker.Scope {
	return broker.Scope{Publishes: true, Settles: true, Atomic: true, Isolated: true, Fences: true, Resolves: true, Prepares: true,
		Note: "Published messages get their positions, and their dedup IDs are recorded, at the commit. The leases of input messages keep running during the transaction."}
}

func (t *transactor) As(target any) bool { return t.c.b.as(target) }

// Begin implements [driver.Transactor].
func (t *transactor) Begin(context.Context) (driver.Transaction, error) {
	b := t.c.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := t.c.readyLocked("begin on", t.id); err != nil {
		return nil, err
	}
	h := b.holders[t.id]
	if h.epoch != t.epoch {
		return nil, broker.Errorf(broker.ErrFenced, nil, "begin on %s: another transactor was opened with this ID", t.id)
	}
	h.number++
	t.open = &transaction{t: t, number: h.number, link: t.c.link}
	return t.open, nil
}

// OpenPublisher implements [driver.Transactor].
func (t *transactor) OpenPublisher(ctx context.Context, topic string) (driver.Publisher, error) {
	p, err := t.c.OpenPublisher(ctx, topic, broker.PublisherOptions{})
	if err != nil {
		return nil, err
	}
	return &txnPublisher{p.(*publisher), t}, nil
}

// Close implements [driver.Transactor].
func (t *transactor) Close(context.Context) error {
	close(t.done)
	return nil
}

// txnPublisher buffers published messages until the commit.
type txnPublisher struct {
	*publisher
	t *transactor
}

// Publish implements [driver.Publisher].
func (p *txnPublisher) Publish(_ context.Context, msgs []broker.Message, receipts []broker.Receipt) {
	b := p.c.b
	b.mu.Lock()
	defer b.mu.Unlock()
	x := p.t.open
	switch {
	case b.closed:
		refuse(receipts, broker.Errorf(broker.ErrClosed, nil, "publish to %s", p.name))
		return
	case x == nil:
		refuse(receipts, broker.Errorf(broker.ErrConflict, nil, "publish to %s: no transaction is open", p.name))
		return
	case b.topics[p.name] == nil:
		refuse(receipts, broker.Errorf(broker.ErrNotFound, nil, "publish to topic %s", p.name))
		return
	}
	bodies, headers := arenasFor(msgs)
	for i := range msgs {
		if err := b.topics[p.name].refuse(&msgs[i]); err != nil {
			receipts[i] = broker.Receipt{Verdict: broker.Refused, Err: err}
			continue
		}
		m := msgs[i]
		m.Body, m.Headers = bodies.copy(m.Body), headers.copy(m.Headers)
		x.out = append(x.out, output{p.name, m})
		receipts[i].Verdict = broker.Accepted
	}
}

type output struct {
	topic string
	msg   broker.Message
}

// RecoverTransaction implements [driver.Recovering].
func (c *conn) RecoverTransaction(_ context.Context, token []byte, commit bool) broker.Outcome {
	id, number, ok := parseToken(string(token))
	if !ok {
		return broker.Outcome{Err: broker.Errorf(broker.ErrInvalid, nil, "recover transaction: the token was not created by the memory adapter")}
	}
	b := c.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := c.readyLocked("recover transaction of", id); err != nil {
		return broker.Outcome{Err: err}
	}
	what := fmt.Sprintf("recover transaction %d of %s", number, id)
	h := b.holders[id]
	if h == nil {
		return broker.Outcome{Err: broker.Errorf(broker.ErrUnknownOutcome, nil, "%s: the broker doesn't know this transactor ID", what)}
	}
	if x := h.prepared[number]; x != nil {
		now := b.beginLocked()
		defer b.armTimerLocked(now)
		if commit {
			return x.applyLocked(what, now)
		}
		x.undoLocked(now)
	}
	committed, known := h.ended[number]
	switch {
	case !known:
		return broker.Outcome{Err: broker.Errorf(broker.ErrUnknownOutcome, nil, "%s: the broker no longer remembers this transaction's outcome", what)}
	case committed == commit:
		return broker.Outcome{State: broker.Confirmed}
	case commit:
		return broker.Outcome{State: broker.LeaseLost, Err: broker.Errorf(broker.ErrAborted, nil, "%s", what)}
	}
	return broker.Outcome{State: broker.LeaseLost, Err: broker.Errorf(broker.ErrConflict, nil, "%s: can't abort, because the transaction is already committed", what)}
}

const tokenKind = "onceline/memory/transaction/1 "

func (x *transaction) token() []byte {
	return []byte(tokenKind + strconv.FormatUint(x.number, 10) + " " + x.t.id)
}

func parseToken(s string) (id string, number uint64, ok bool) {
	s, ok = strings.CutPrefix(s, tokenKind)
	if !ok {
		return "", 0, false
	}
	digits, id, ok := strings.Cut(s, " ")
	if !ok || id == "" {
		return "", 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return id, number, err == nil
}
