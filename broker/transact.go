package broker

import (
	"context"
	"fmt"
	"time"
)

// Transactor begins transactions under one transactional ID. Not every broker has
// transactions: [OpenTransactor] then returns ErrUnsupported with the reason.
// [Transactor.Scope] describes what a transaction covers.
//
// A transaction never covers anything outside the broker. A database row that is written
// between Begin and Commit remains after an abort, and is written again when the input
// messages are redelivered.
//
// A Transactor has one open transaction at a time. It is safe for concurrent use.
type Transactor interface {
	// Begin begins a transaction. Its errors include:
	//   - ErrConflict: a transaction is still open or prepared.
	//   - ErrUnknownOutcome: the outcome of the last commit is unknown. Call Resolve first,
	//     because its input messages must not be processed again until then.
	//   - ErrFenced: another Transactor has opened the same ID, and this one can no longer
	//     be used.
	Begin(ctx context.Context) (Transaction, error)
	// Scope returns what a transaction covers on this broker. It does not block.
	Scope() Scope
	// As sets target, a non-nil pointer, to the underlying SDK object of that type, and
	// reports whether it did. Each adapter documents the types that it supports.
	As(target any) bool
	// Close aborts the open transaction, and returns when ctx ends at the latest. It leaves
	// a prepared transaction for [RecoverTransaction]. Close is idempotent.
	Close(ctx context.Context) error
}

// Transaction is a set of publishes and settles that take effect together, as far as the
// broker's [Scope] guarantees. Publish and Settle are safe for concurrent use. Call
// Prepare, Commit, Resolve and Abort from one goroutine.
type Transaction interface {
	// Publish is like [Publisher.Publish], but adds the messages to the transaction. An OK
	// verdict means only that the message is part of the transaction. Nothing is guaranteed
	// until Commit succeeds.
	//
	// If a verdict is Unknown, or the broker refused a message, the transaction can only be
	// aborted. A message that is refused before it is sent, for example with ErrInvalid,
	// ErrTooLarge or ErrNotFound, does not affect the transaction.
	Publish(ctx context.Context, topic string, msgs ...Message) ([]Receipt, error)
	// Settle adds Ack and DeadLetter settlements to the transaction. The copy of a
	// dead-lettered message is published within the transaction. Nack and Extend return
	// ErrUnsupported; call them on the receiver instead. On Kafka, if a DeadLetter returns
	// ErrUnknownOutcome, the transaction can only be aborted.
	//
	// The deliveries must come from receivers on the Transactor's connection. Each Outcome
	// is Pending until the transaction ends. After that, repeating the same settle on the
	// receiver returns Confirmed or LeaseLost.
	Settle(ctx context.Context, s []Settlement) error
	// Prepare closes the transaction to further publishes and settles. It returns a token
	// with which [RecoverTransaction] can commit or abort the transaction if this process
	// dies. Calling it again returns the same token.
	//
	// When Prepare returns, the broker has received all publishes and settles. The
	// transaction's timeout keeps running; see Scope.Timeout. If Scope.Prepares is false,
	// the error is ErrUnsupported.
	Prepare(ctx context.Context) ([]byte, error)
	// Commit commits the transaction. The outcome is one of:
	//   - Confirmed: the transaction was committed.
	//   - Confirmed with ErrUnroutable: it was committed, but some messages reached no
	//     queue.
	//   - LeaseLost: nothing was committed, and the input messages are redelivered. The
	//     error is ErrFenced, ErrAborted or, if an input's partition was reassigned,
	//     ErrLeaseLost. On Kafka, if the transaction has no outputs, some inputs may be
	//     acked despite ErrLeaseLost.
	//   - Unknown with ErrConflict: a publish failed. Call Abort. Test for this error
	//     first, because it can wrap the publish's ErrUnknownOutcome.
	//   - Unknown with ErrUnknownOutcome: the response was lost. Call Resolve.
	//   - Unknown with another error: nothing was done, and the transaction is unchanged.
	//
	// Once the outcome is known, calling Commit again returns the same outcome.
	Commit(ctx context.Context) (Outcome, error)
	// Resolve finds out the outcome of a commit whose response was lost. It queries the
	// broker until the outcome is known or ctx ends, and returns the same outcomes as
	// Commit. If the commit never reached the broker, Resolve sends it now.
	Resolve(ctx context.Context) (Outcome, error)
	// Abort discards the transaction's publishes and settles. All messages that it settled
	// are redelivered by their receivers, and their old handles return LeaseLost. Abort is
	// idempotent.
	//
	// The error is ErrConflict if the transaction is committed, or if the outcome of its
	// commit is unknown. Any other error means that the abort did not reach the broker; the
	// transaction will still not be committed.
	Abort(ctx context.Context) error
}

// Scope describes what a broker's transactions cover and guarantee.
type Scope struct {
	// Publishes and Settles report which operations a transaction can contain.
	Publishes, Settles bool
	// Atomic is true if a transaction takes effect completely or not at all, even if the
	// broker crashes during the commit. Otherwise Note describes how it can be applied in
	// part. Kafka reports true, but its Note states an exception for transactions without
	// outputs.
	Atomic bool
	// Isolated is true if Onceline's receivers see a transaction's messages only after it
	// is committed, unless they were opened to read uncommitted messages.
	Isolated bool
	// Fences is true if opening the same ID elsewhere makes this Transactor fail with
	// ErrFenced.
	Fences bool
	// Resolves is true if Resolve can find out the outcome of a commit. Otherwise the
	// outcome stays Unknown after a lost response, and an input message that is redelivered
	// was not committed.
	Resolves bool
	// Prepares is true if Transaction.Prepare and RecoverTransaction are supported.
	Prepares bool
	// Timeout is how long a transaction may stay open before the broker aborts it. Limit is
	// the longest timeout that the broker allows. Zero means none, or unknown.
	Timeout, Limit time.Duration
	// Messages is the maximum number of messages in one transaction. Zero means that
	// transactions have no such limit.
	Messages int
	// Note describes any limits that the other fields cannot express.
	Note string
}

// TransactorOptions holds the settings of [TransactorOption] functions, for adapters to
// read.
type TransactorOptions struct {
	Timeout time.Duration
}

// TransactorOption is an option of OpenTransactor.
type TransactorOption func(*TransactorOptions)

// TransactionTimeout makes the broker abort a transaction that stays open longer than d.
// If the broker has no such timeout, or does not allow one that long, [OpenTransactor]
// returns ErrUnsupported. The default depends on the adapter, and is 60 s for Kafka.
func TransactionTimeout(d time.Duration) TransactorOption {
	return func(o *TransactorOptions) { o.Timeout = d }
}

// TransactorOpener is implemented by connections that may support transactions.
// Applications should call [OpenTransactor] and [RecoverTransaction], which accept any
// Conn.
type TransactorOpener interface {
	OpenTransactor(ctx context.Context, id string, opts ...TransactorOption) (Transactor, error)
	RecoverTransaction(ctx context.Context, token []byte, commit bool) (Outcome, error)
}

// OpenTransactor opens a Transactor. It blocks until the broker responds or ctx ends. If
// the broker has no transactions, the error is ErrUnsupported and gives the reason.
//
// id must be unique to one instance of the program, and must stay the same when that
// instance restarts. Opening an ID fences its previous holder, which then gets ErrFenced,
// and aborts that holder's open transaction. This includes a prepared transaction, so
// call [RecoverTransaction] first.
func OpenTransactor(ctx context.Context, c Conn, id string, opts ...TransactorOption) (Transactor, error) {
	o, ok := c.(TransactorOpener)
	if !ok {
		return nil, Errorf(ErrUnsupported, nil, "open transactor %s: connection type %T has no transactions", id, c)
	}
	return o.OpenTransactor(ctx, id, opts...)
}

// RecoverTransaction commits or aborts a prepared transaction whose process has died.
// token is the result of Transaction.Prepare, and contains no secret.
//
// If commit is true, the outcomes are those of Transaction.Resolve. If it is false, the
// outcome is Confirmed once the abort is certain, or LeaseLost with ErrConflict if the
// transaction was already committed. Repeating the call returns the same outcome for as
// long as the broker remembers the transaction.
//
// Call it before opening the transaction's ID again, because that aborts the transaction.
// A commit then returns LeaseLost with ErrAborted.
func RecoverTransaction(ctx context.Context, c Conn, token []byte, commit bool) (Outcome, error) {
	o, ok := c.(TransactorOpener)
	if !ok {
		err := Errorf(ErrUnsupported, nil, "recover transaction: connection type %T has no transactions", c)
		return Outcome{Err: err}, err
	}
	return o.RecoverTransaction(ctx, token, commit)
}

func (s Scope) String() string {
	var covers string
	switch {
	case s.Publishes && s.Settles:
		covers = "publishes and settles"
	case s.Publishes:
		covers = "publishes"
	case s.Settles:
		covers = "settles"
	default:
		return "nothing"
	}
	if !s.Atomic {
		covers += ", not atomic"
	}
	if s.Timeout > 0 {
		covers += fmt.Sprintf(", at most %s", s.Timeout)
	}
	return covers
}
