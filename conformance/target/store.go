package target

import (
	"context"
	"errors"

	"github.com/onceline/onceline/broker"
)

// Store describes a dedup store. The caller supplies it, so that the suite need not
// import any database or store.
type Store struct {
	// Kind selects the claims to test, such as effect.inbox.zombie for "inbox". See
	// [StoreKinds].
	Kind string
	// Name names the database, and is unique among the stores of a kind.
	Name string
	// Spare marks a fallback store. It is tested only if no store of the same kind that precedes
	// it in Target.Stores is available.
	Spare bool
	// Make creates an empty store for one probe. It returns an address that any process can pass
	// to Open. remove deletes the store, and is called after every Guard is closed. It may be
	// nil. If the error wraps [ErrAbsent], the claims are reported as not verifiable.
	Make func(ctx context.Context) (address string, remove func() error, err error)
	// Open opens a store that Make created.
	Open func(ctx context.Context, address string) (Guard, error)
	// Pipelines is set instead of Open for the kind [Checkpoints].
	Pipelines *Pipelines
}

// Guard is an open [Store]. It applies effects and counts them. It must be safe for
// concurrent use.
type Guard interface {
	// Apply applies the effect of m, and calls step, which may block, at each [Step]. It returns
	// nil if the message may be acked, which includes a skipped duplicate. Otherwise it returns
	// [ErrAgain] or [ErrParked]. If ctx ends, Apply must not undo the work that it did before
	// the last step.
	Apply(ctx context.Context, m broker.Message, at broker.Position, step func(Step)) error
	// LoseAnswer injects a lost response: the next commit or external call is applied, but
	// returns an error. The function lost reports whether that has happened yet.
	LoseAnswer() (lost func() bool)
	// Effects returns how often the effect of a message was applied.
	Effects(ctx context.Context, id string) (int, error)
	// Close releases the guard and keeps the data.
	Close() error
}

// Step is a point in applying an effect at which a probe can stop the consumer.
type Step string

// The steps, in their order.
const (
	// Claimed means that the store has reserved the message: other consumers can see the
	// reservation or call record, or the position has been read. No transaction is open. A store
	// that writes nothing visible before the effect reaches this step when Apply begins.
	Claimed Step = "claimed"
	// Begun means that the effect is about to be applied. If the store uses a transaction, it is
	// open and contains the marker.
	Begun Step = "begun"
	// Applied means that the effect is durable, but the message is not yet acked. If the store
	// records completion in a separate transaction, it has not done so yet.
	Applied Step = "applied"
)

var (
	// ErrAgain means that the message must be redelivered: another consumer holds it, or
	// the store is unavailable.
	ErrAgain = errors.New("conformance: the message must be redelivered")
	// ErrParked means that the message waits until an operator has checked whether its
	// effect was applied.
	ErrParked = errors.New("conformance: the message is parked")
)

// The kinds of [Store].
const (
	Inbox       = "inbox"        // marker and effect in one transaction
	Position    = "position"     // the last offset and the effect in one transaction
	Lease       = "lease"        // a reservation before the effect and a record after it
	LeaseFenced = "lease.fenced" // like Lease, and the effect's destination refuses an outdated fencing number
	Call        = "call"         // a record before and after a call to a provider without idempotency keys
	CallKeyed   = "call.keyed"   // like Call, but the provider supports idempotency keys
)

// StoreKinds returns the kinds of store that have claims.
func StoreKinds() []string { return []string{Inbox, Position, Lease, LeaseFenced, Call, CallKeyed} }
