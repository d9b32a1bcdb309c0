package dedup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
)

// NewTransactionalRelay returns a relay that sends each message of a topic's outbox exactly once.
// The broker must have transactions that can be prepared, are fenced, and are hidden until they
// commit, as Kafka does. Receivers must read only committed messages, as Onceline's do.
//
// The relay works in turns. In each turn, it publishes a batch of outbox rows in one broker
// transaction, and prepares that transaction. It records the transaction and its rows in the
// store, and commits the transaction. It then deletes the rows and the record.
//
// If the process is killed in between, the next relay tries to commit the recorded transaction.
// If that succeeds, or the transaction was already committed, the rows are deleted. If the
// broker has aborted the transaction after its timeout, the rows are sent again. An open
// transaction without a record is aborted. So no message is repeated or lost, however long the
// relay was down, provided that the outcome of the last transaction can still be learned from
// the broker or read from the topic. If the topic was deleted meanwhile, the messages are held
// for an operator.
//
// # One relay at a time
//
// id identifies the relay's [broker.Transactor], and no other transactor may use it. Only one
// transactional relay works on a topic of an outbox: a new one takes over, and the previous one
// ends with [broker.ErrFenced]. No ordinary relay may send the topic's messages at the same time,
// because it ignores the record.
//
// # Cost
//
// Each turn costs one broker transaction and two more writes to the store, so Batch defaults to
// 500. After a turn with less than half of Batch, the relay pauses for as long as the turn took, so
// that more messages accumulate. Workers is always 1. One Publish may have several messages of a
// key, because all or none of them are committed. Window and Margin are ignored, because the broker
// needs no dedup IDs.
//
// The connection remains the caller's. Call [Relay.Close] before you close it.
// NewTransactionalRelay panics if an argument is missing.
func NewTransactionalRelay(store RelayRecords, topic string, conn broker.Conn, id string, o RelayOptions) *Relay {
	if store == nil || topic == "" || conn == nil || id == "" {
		panic("dedup: NewTransactionalRelay without a store, a topic, a connection or an ID")
	}
	if o.Batch <= 0 {
		o.Batch = 500
	}
	o.Workers, o.Window, o.Margin = 1, 0, 0
	r := newRelay(store, topic, noPublisher{}, o)
	r.tx = &relayTx{records: store, conn: conn, id: id, turn: make(oneTurn, 1)}
	return r
}

// Close closes the transactor of a relay from [NewTransactionalRelay], and stops waiting for the
// broker when ctx ends. Call it after Run has returned. For other relays it does nothing.
func (r *Relay) Close(ctx context.Context) error {
	if r.tx == nil {
		return nil
	}
	r.tx.turn.lock()
	defer r.tx.turn.unlock()
	return r.tx.reset(ctx)
}

// relayTx is the state of a transactional relay. Only one turn at a time uses it.
type relayTx struct {
	records RelayRecords
	conn    broker.Conn
	id      string
	turn    oneTurn

	verified bool
	term     int64             // 0 if this relay has never owned the topic
	open     broker.Transactor // nil until the previous transaction is resolved
}

// oneTurn is a lock that serializes the turns, because Run, Drain and Close may be called
// concurrently.
type oneTurn chan struct{}

func (o oneTurn) lock()   { o <- struct{}{} }
func (o oneTurn) unlock() { <-o }

// noPublisher is a placeholder, because a transactional relay has no publisher.
type noPublisher struct{}

func (noPublisher) Publish(_ context.Context, msgs ...broker.Message) ([]broker.Receipt, error) {
	return make([]broker.Receipt, len(msgs)), broker.ErrUnsupported
}
func (noPublisher) Limits() broker.Limits       { return broker.Limits{} }
func (noPublisher) As(any) bool                 { return false }
func (noPublisher) Close(context.Context) error { return nil }

// errReplaced returns the error with which a relay ends after another has taken over.
func (r *Relay) errReplaced(cause error) error {
	return fmt.Errorf("relay of %s: %w", r.topic, broker.Errorf(broker.ErrFenced, cause, "another transactional relay has taken over"))
}

// ensureTransactor takes ownership of the topic, resolves the previous owner's transaction, and
// opens the transactor. If a step fails, it records the error in t, and the next turn retries.
func (t *turn) ensureTransactor() {
	r, x := t.r, t.r.tx
	if x.open != nil {
		return
	}
	ctx, cancel := context.WithTimeout(t.hard, max(r.o.PublishTimeout, 30*time.Second))
	defer cancel()
	// The store is verified only once, so that a server that is read-only during a failover doesn't
	// end the relay.
	if !x.verified {
		if err := x.records.VerifyRelays(ctx); errors.Is(err, ErrVerify) {
			t.closed = err
			return
		} else if err != nil {
			t.err = err
			return
		}
		x.verified = true
	}
	row, ok, err := x.records.TakeRelay(ctx, r.topic, x.term)
	switch {
	case errors.Is(err, ErrCommitUnknown):
		// It is unknown whether the takeover was committed, so the relay doesn't know its
		// term. Resetting the term to 0 makes the next TakeRelay unconditional, and that call
		// returns a higher term in either case. It can't detect that another relay has taken
		// over, but the broker's fencing does.
		x.term, t.err = 0, err
		return
	case err != nil:
		t.err = err
		return
	case !ok:
		t.closed = r.errReplaced(nil)
		return
	}
	x.term = row.Term
	if row.Token != nil && !t.resolve(ctx, row) {
		return
	}
	if x.open, err = broker.OpenTransactor(ctx, x.conn, x.id); err != nil {
		x.open = nil
		t.failed(err)
		if errors.Is(err, broker.ErrUnsupported) || errors.Is(err, broker.ErrInvalid) {
			t.closed = fmt.Errorf("relay of %s: %w", r.topic, err)
		}
		return
	}
	if s := x.open.Scope(); !Transactional(s) {
		t.closed = errors.Join(fmt.Errorf("relay of %s: %w", r.topic, broker.Errorf(broker.ErrUnsupported, nil,
			"the broker's transactions (%v) can't be prepared, fenced and hidden: %s", s, s.Note)), x.reset(ctx))
	}
}

// Transactional reports whether [NewTransactionalRelay] can use transactions with this scope.
// They must be atomic, fenced, hidden until the commit, and able to be prepared.
func Transactional(s broker.Scope) bool {
	return s.Publishes && s.Prepares && s.Atomic && s.Isolated && s.Fences
}

// resolve finishes the transaction that the previous owner recorded, and reports whether it
// succeeded.
func (t *turn) resolve(ctx context.Context, row RelayRow) bool {
	r := t.r
	fate := OutboxFate{State: OutboxSent}
	o, err := broker.RecoverTransaction(ctx, r.tx.conn, row.Token, true)
	switch {
	case o.State == broker.Confirmed:
	case o.State == broker.LeaseLost:
		fate.State = OutboxLeft
		r.failed(fmt.Errorf("%d messages will be resent, because their transaction was not committed: %w", len(row.Seqs), err))
	case errors.Is(err, broker.ErrNotFound):
		fate = OutboxFate{State: OutboxHeld, Reason: storableText(fmt.Errorf("it is unknown whether the transaction was committed: %w", err))}
		r.stats.held.Add(uint64(len(row.Seqs)))
		r.failed(fmt.Errorf("%d messages are held: %s", len(row.Seqs), fate.Reason))
	case errors.Is(err, broker.ErrInvalid), errors.Is(err, broker.ErrUnsupported):
		t.closed = fmt.Errorf("relay of %s: resolve the previous relay's prepared transaction: %w", r.topic, err)
		return false
	default:
		t.failed(fmt.Errorf("find the outcome of the previous relay's %d messages: %w", len(row.Seqs), err))
		return false
	}
	return t.settleRecord(ctx, fate)
}

// settleRecord deletes the store's record of the prepared broker transaction, and updates
// its outbox rows according to fate. It reports whether it succeeded.
func (t *turn) settleRecord(ctx context.Context, fate OutboxFate) bool {
	x := t.r.tx
	ok, err := x.records.SettleRelay(ctx, t.r.topic, x.term, fate)
	switch {
	case err != nil:
		t.err = errors.Join(err, x.reset(ctx))
	case !ok:
		t.closed = t.r.errReplaced(x.reset(ctx))
	}
	return err == nil && ok
}

// failed reports err, and records that the broker accepted nothing in this turn and
// that no message was at fault.
func (t *turn) failed(err error) {
	t.broken = true
	if t.cause == nil {
		t.cause = err
	}
	if errors.Is(err, broker.ErrClosed) && t.ctx.Err() == nil && t.closed == nil {
		t.closed = fmt.Errorf("relay of %s: %w", t.r.topic, err)
	}
	t.r.failed(err)
}

// reset closes the transactor. A prepared transaction stays prepared, and the next turn resolves
// it.
func (x *relayTx) reset(ctx context.Context) error {
	if x.open == nil {
		return nil
	}
	err := x.open.Close(ctx)
	x.open = nil
	return err
}

// transact publishes rows in one broker transaction, so that all or none are sent.
// It stores each row's result in t.fates.
func (t *turn) transact(rows []OutboxRow) {
	t.decode(rows)
	// Rows must not overtake an unreadable row of their key.
	t.todo = slices.DeleteFunc(t.todo, func(i int) bool { return t.stuck[rows[i].Hash] })
	if len(t.todo) == 0 || t.r.isPaused() {
		return
	}
	t.wave = append(t.wave[:0], t.todo...)
	for _, i := range t.wave {
		t.batch = append(t.batch, t.msgs[i])
	}
	ctx, cancel := context.WithTimeout(t.hard, t.r.o.PublishTimeout)
	defer cancel()
	// Aborting the transaction and updating the store must still be possible after
	// the publish has timed out, so they get a longer context.
	end, done := outlive(ctx, settleTimeout)
	defer done()
	tx, err := t.r.tx.open.Begin(ctx)
	if err != nil {
		t.abortAndRetry(end, nil, err)
		return
	}
	start := time.Now()
	receipts, err := tx.Publish(ctx, t.r.topic, t.batch...)
	t.r.stats.publishes.Add(1)
	if t.r.o.Published != nil {
		told := t.retried(t.wave)
		told.Took = time.Since(start)
		t.r.o.Published(told)
	}
	if err != nil {
		t.parkRefused(end, tx, receipts, err)
		return
	}
	token, err := tx.Prepare(ctx)
	if err != nil {
		t.abortAndRetry(end, tx, err)
		return
	}
	if t.recordPrepared(end, tx, token) {
		t.commit(ctx, end, tx)
	}
}

// recordPrepared records the prepared transaction in the store, and reports whether it succeeded.
func (t *turn) recordPrepared(ctx context.Context, tx broker.Transaction, token []byte) bool {
	x := t.r.tx
	seqs := make([]int64, len(t.wave))
	for j, i := range t.wave {
		seqs[j] = t.rows[i].Seq
	}
	ok, err := x.records.PrepareRelay(ctx, t.r.topic, x.term, token, seqs)
	if err == nil && ok {
		return true
	}
	// Abort the broker transaction. If PrepareRelay returned an error but did save
	// the token, the next turn loads the token and finds that the transaction was not
	// committed.
	abortErr := tx.Abort(ctx)
	if err != nil {
		t.err = errors.Join(err, abortErr, x.reset(ctx))
	} else {
		t.closed = t.r.errReplaced(errors.Join(abortErr, x.reset(ctx)))
	}
	return false
}

// commit commits the prepared broker transaction. If the commit gets no response, the rows stay in
// the outbox, and the next turn finds the outcome with the token that was saved in the store.
func (t *turn) commit(ctx, end context.Context, tx broker.Transaction) {
	x := t.r.tx
	o, err := tx.Commit(ctx)
	for o.State == broker.Unknown && errors.Is(err, broker.ErrUnknownOutcome) && ctx.Err() == nil {
		o, err = tx.Resolve(ctx)
	}
	if o.State == broker.Confirmed {
		// Delete the rows and the store's record of the transaction now. Both must be gone
		// before another broker transaction begins with the same ID. RelayOutbox would not
		// delete the record, and would delete only the rows of lanes that it still holds.
		if t.settleRecord(end, OutboxFate{State: OutboxSent}) {
			for _, i := range t.wave {
				t.fates[i].State = OutboxSent
			}
		}
		t.sent += len(t.wave)
		t.r.stats.verdicts[broker.Stored].Add(uint64(len(t.wave)))
		return
	}
	if o.State != broker.LeaseLost {
		t.r.stats.verdicts[broker.Unknown].Add(uint64(len(t.wave)))
	}
	t.failed(errors.Join(fmt.Errorf("the commit of %d messages: %w", len(t.wave), err), x.reset(end)))
}

// parkRefused parks the messages that the broker refuses permanently. The next turn sends the
// others.
func (t *turn) parkRefused(ctx context.Context, tx broker.Transaction, receipts []broker.Receipt, err error) {
	own := 0
	for j, i := range t.wave {
		if j < len(receipts) && receipts[j].Verdict == broker.Refused && isPermanentRefusal(receipts[j].Err) {
			t.stop(i, OutboxParked, receipts[j].Err)
			own++
		}
	}
	if own == 0 {
		t.abortAndRetry(ctx, tx, err)
		return
	}
	if abortErr := tx.Abort(ctx); abortErr != nil {
		t.r.failed(errors.Join(fmt.Errorf("abort: %w", abortErr), t.r.tx.reset(ctx)))
	}
}

// abortAndRetry aborts a transaction after a failure, and schedules all of its rows for a retry.
func (t *turn) abortAndRetry(ctx context.Context, tx broker.Transaction, err error) {
	if tx != nil {
		err = errors.Join(err, tx.Abort(ctx))
	}
	for _, i := range t.wave {
		t.fates[i] = OutboxFate{State: OutboxAgain, Delay: t.r.delay(t.rows[i].Attempts + 1), Reason: storableText(err)}
		if d := t.fates[i].Delay; t.soon == 0 || d < t.soon {
			t.soon = d
		}
	}
	t.r.stats.verdicts[broker.Refused].Add(uint64(len(t.wave)))
	t.failed(errors.Join(fmt.Errorf("%d messages to be sent again: %w", len(t.wave), err), t.r.tx.reset(ctx)))
}
