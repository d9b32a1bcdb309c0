package pipeline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/broker"
)

// TransactionalOptions configures a [Transactional] sink. The zero value is a good start.
type TransactionalOptions struct {
	// Timeout is how long a transaction may stay open before the broker aborts it. Zero
	// means the sum of Options.Interval, CheckpointTimeout and RestartBudget. A shorter
	// timeout is refused with [ErrBudget].
	Timeout time.Duration
}

// Transactional returns a sink that publishes in broker transactions. The broker must be
// able to prepare a transaction and let another process commit it, as Kafka can.
// Read-committed consumers see a checkpoint's output all at once, after the checkpoint.
//
// The sink alternates between two transactor IDs, id + ".0" and id + ".1". An ID is then not
// reused until the store has marked its last transaction as committed, so the broker still
// remembers that outcome if a recovery needs it. No other program may use these IDs.
//
// If the broker aborts a transaction before its checkpoint is recorded, the input is
// processed again and nothing is lost. An abort after that is a [Loss].
func Transactional[T any](conn broker.Conn, id string, o TransactionalOptions) Sink[T] {
	return &transactional[T]{conn: conn, id: id, o: o}
}

type transactional[T any] struct {
	conn broker.Conn
	id   string
	o    TransactionalOptions
	need time.Duration

	pair   [2]broker.Transactor
	turn   int // the index in pair for the next transaction
	tx     broker.Transaction
	writer *writer
}

func (s *transactional[T]) Kind() string                    { return "transactional" }
func (s *transactional[T]) InStore() bool                   { return false }
func (s *transactional[T]) Record(context.Context, T) error { return nil }

// Check implements [Sink].
func (s *transactional[T]) Check(need time.Duration) error {
	switch {
	case s.conn == nil || s.id == "":
		return broker.Errorf(broker.ErrInvalid, nil, "a transactional sink needs a connection and an ID")
	case s.o.Timeout != 0 && s.o.Timeout < need:
		return fmt.Errorf("%w: the broker aborts its transactions after %v (TransactionalOptions.Timeout), but interval, checkpoint timeout and restart budget add up to %v", ErrBudget, s.o.Timeout, need)
	}
	s.need = need
	return nil
}

func (s *transactional[T]) ids() []string { return []string{s.id + ".0", s.id + ".1"} }

// timeout returns the transaction timeout to request. The default is rounded up to whole
// seconds, so that a broker that rounds cannot make it too short.
func (s *transactional[T]) timeout() time.Duration {
	if s.o.Timeout != 0 {
		return s.o.Timeout
	}
	return (s.need + time.Second - 1).Truncate(time.Second)
}

// Open implements [Sink]. It returns its two transactor IDs, as JSON, for the pipeline to
// store. A later process gets them in before. If that process uses different IDs, it opens the
// old ones once, which aborts their open transactions.
func (s *transactional[T]) Open(ctx context.Context, before []byte) ([]byte, error) {
	var old []string
	if before != nil {
		if err := json.Unmarshal(before, &old); err != nil {
			return nil, fmt.Errorf("%w: the sink's stored list of transactor IDs: %w", ErrCorrupt, err)
		}
	}
	for _, id := range old {
		if slices.Contains(s.ids(), id) {
			continue
		}
		t, err := broker.OpenTransactor(ctx, s.conn, id)
		if err == nil {
			err = t.Close(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("abort the open transaction of the previous ID %s: %w", id, err)
		}
	}
	for i, id := range s.ids() {
		t, err := broker.OpenTransactor(ctx, s.conn, id, broker.TransactionTimeout(s.timeout()))
		if err != nil {
			if errors.Is(err, broker.ErrUnsupported) || errors.Is(err, broker.ErrInvalid) {
				err = fmt.Errorf("%w: %w", err, fmt.Errorf("the sink requested a transaction timeout of %v, which must cover interval, checkpoint timeout and restart budget; if that exceeds the broker's limit, shorten them or raise the limit (Kafka: transaction.max.timeout.ms)", s.timeout()))
			}
			return nil, err
		}
		s.pair[i] = t
		if err := s.checkScope(t.Scope()); err != nil {
			return nil, err
		}
	}
	s.writer = newWriter()
	return json.Marshal(s.ids())
}

// checkScope returns an error if the broker's transactions cannot span a checkpoint.
func (s *transactional[T]) checkScope(scope broker.Scope) error {
	switch {
	case !scope.Publishes || !scope.Prepares || !scope.Atomic || !scope.Isolated || !scope.Fences:
		return broker.Errorf(broker.ErrUnsupported, nil, "the broker's transactions (%v) cannot span a checkpoint, which needs atomic, isolated and fenced publishes that can be prepared; use the Outbox sink. %s", scope, scope.Note)
	case scope.Timeout != 0 && scope.Timeout < s.need:
		return fmt.Errorf("%w: the broker aborts transactions after %v, but interval, checkpoint timeout and restart budget add up to %v", ErrBudget, scope.Timeout, s.need)
	case scope.Limit != 0 && scope.Limit < s.need:
		return fmt.Errorf("%w: the broker allows transactions of %v at most, but interval, checkpoint timeout and restart budget add up to %v", ErrBudget, scope.Limit, s.need)
	}
	return nil
}

// Write implements [Sink]. The first message begins the transaction, which starts the
// broker's timeout.
func (s *transactional[T]) Write(ctx context.Context, msgs []Output) error {
	if s.tx == nil {
		tx, err := s.pair[s.turn].Begin(ctx)
		if err != nil {
			return err
		}
		s.tx = tx
	}
	return s.writer.write(ctx, s.tx, msgs)
}

// Prepare implements [Sink].
func (s *transactional[T]) Prepare(ctx context.Context) ([]byte, error) {
	if s.tx == nil {
		return nil, nil
	}
	if err := s.writer.flush(ctx, s.tx); err != nil {
		return nil, err
	}
	return s.tx.Prepare(ctx)
}

// Commit implements [Sink].
func (s *transactional[T]) Commit(ctx context.Context) (Fate, error) {
	if s.tx == nil {
		return FateCommitted, nil
	}
	o, err := s.tx.Commit(ctx)
	fate, err := fateOf(o, err)
	if fate == FateCommitted {
		s.tx, s.turn = nil, 1-s.turn
	}
	return fate, err
}

// Recover implements [Sink].
func (s *transactional[T]) Recover(ctx context.Context, token []byte) (Fate, error) {
	return fateOf(broker.RecoverTransaction(ctx, s.conn, token, true))
}

// fateOf converts the outcome of a commit to a Fate.
func fateOf(o broker.Outcome, err error) (Fate, error) {
	switch {
	case o.State == broker.Confirmed:
		return FateCommitted, nil
	case o.State == broker.LeaseLost:
		return FateAborted, err
	case errors.Is(err, broker.ErrNotFound):
		return FateGone, err
	}
	if err == nil {
		err = broker.Errorf(broker.ErrUnknownOutcome, nil, "the commit's outcome is %v", o.State)
	}
	return FateOpen, err
}

// Abort implements [Sink].
func (s *transactional[T]) Abort(ctx context.Context) error {
	if s.tx == nil {
		return nil
	}
	s.writer.stop()
	err := s.tx.Abort(ctx)
	s.tx = nil
	return err
}

// Close implements [Sink]. It leaves a prepared transaction for Recover.
func (s *transactional[T]) Close(ctx context.Context) error {
	if s.writer != nil {
		s.writer.stop()
		s.writer = nil
	}
	var errs []error
	for i, t := range s.pair {
		if t != nil {
			errs = append(errs, t.Close(ctx))
			s.pair[i] = nil
		}
	}
	s.tx, s.turn = nil, 0
	return errors.Join(errs...)
}
