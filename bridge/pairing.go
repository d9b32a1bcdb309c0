package bridge

import (
	"fmt"
	"time"

	"github.com/onceline/onceline/broker/boundary"
)

// Pairing describes a bridge's source, destination and set-up, for [Judge].
type Pairing struct {
	From, To boundary.Boundary
	// Inbox is true if the messages pass through the inbox and outbox of [Through].
	Inbox bool
	// Transactions is true if the outbox's relay publishes in transactions of the
	// destination. See [dedup.NewTransactionalRelay].
	Transactions bool
	// Stays is true if the messages stay in the database, where consumers read them. To is
	// then ignored.
	Stays bool
	// Window is the dedup window of the destination's topic, from its publisher's Limits.
	// Zero means that it has none.
	Window time.Duration
}

// Grade is a delivery guarantee: how many copies of a message the destination can get.
type Grade uint8

// The grades, from the weakest to the strongest.
const (
	// Copies means at least once. All copies have the same ID.
	Copies Grade = iota
	// WithinWindow means exactly once, if the bridge is never down for longer than the dedup
	// window.
	WithinWindow
	// OnceOrHeld means exactly once, except that a message whose retry would fall outside the
	// dedup window is held for an operator to decide.
	OnceOrHeld
	// Once means exactly once.
	Once
)

func (g Grade) String() string {
	names := [...]string{"at least once", "exactly once, within the window", "exactly once, or held", "exactly once"}
	if int(g) < len(names) {
		return names[g]
	}
	return fmt.Sprintf("Grade(%d)", uint8(g))
}

// Promise is the guarantee that a [Pairing] gives.
type Promise struct {
	Grade Grade
	// Why has sentences that explain the grade and how to improve it.
	Why []string
	// Notes describe other differences between the brokers, such as order and size limits.
	Notes []string
	// Together is true if [Options].Together is safe, because the destination keeps a key's
	// order within a Publish call that partly fails.
	Together bool
}

// Remembers reports whether a destination deduplicates IDs across a producer's restart,
// given its declared boundary and its topic's dedup window.
func Remembers(b boundary.Boundary, window time.Duration) bool {
	return window > 0 && b.Entries[boundary.PublishDedupNewProducer].Declared == boundary.Once
}

// Transacts reports whether a destination has transactions that are atomic, fence a replaced
// producer and report a timeout, according to its declared boundary b.
//
// With such a destination, a bridge that uses [Through] can deliver each message exactly once,
// because the outbox's relay can publish in those transactions.
func Transacts(b boundary.Boundary) bool {
	return b.Entries[boundary.TxnAtomic].Declared == boundary.AllOrNone && b.Entries[boundary.TxnZombie].Declared == boundary.Refused &&
		b.Entries[boundary.TxnTimeout].Declared == boundary.AbortedTold
}

// Judge returns the guarantee that follows from the adapters' declared boundaries.
func Judge(p Pairing) Promise {
	out := Promise{Together: p.Stays || p.Inbox || p.To.Entries[boundary.PublishOrderKey].Declared == boundary.OverFailure}
	remembers := Remembers(p.To, p.Window)
	explain := func(format string, a ...any) { out.Why = append(out.Why, fmt.Sprintf(format, a...)) }
	switch {
	case p.Stays:
		out.Grade = Once
		explain("Each message is added to the outbox in one transaction with a marker of its ID. As long as the markers are kept, it is added only once, despite redeliveries and crashes.")
	case p.Inbox && remembers:
		out.Grade = OnceOrHeld
		explain("The inbox removes redeliveries, however late. If the relay repeats a publish, %s drops the copy within %v. A message whose window has passed is held instead of sent again (onceline relay held).", p.To.Broker, p.Window)
	case p.Inbox && p.Transactions:
		out.Grade = Once
		explain("The inbox removes redeliveries, however late. The relay sends in transactions of %s, and records each in the database before it commits, so a restart can finish or repeat it safely.", p.To.Broker)
		explain("Consumers of %s must read committed messages only. After a crash of the bridge, they wait until the bridge is back or the transaction times out.", p.To.Broker)
	case p.Inbox:
		out.Grade = Copies
		explain("The inbox removes redeliveries, however late. But %s does not deduplicate across a producer's restart, so each lost response or crash of the relay can add a copy with the same ID.", p.To.Broker)
		explain("The destination's consumers need an inbox of their own, which makes their effects happen once.")
		if Transacts(p.To) {
			explain("The relay would add no copies if it used transactions of %s. That needs a database that can record them, and no --no-transactions.", p.To.Broker)
		}
	case remembers:
		out.Grade = WithinWindow
		explain("A message is acked when %s has it. After a crash or a lost ack it is published again under the same ID, and %s drops the copy within %v.", p.To.Broker, p.To.Broker, p.Window)
		explain("So the bridge must not be down, nor a redelivery delayed, for longer than that. An inbox (--inbox) has no such limit.")
	default:
		out.Grade = Copies
		explain("%s does not deduplicate across a producer's restart, so each lost response or crash can add a copy with the same ID.", p.To.Broker)
		explain("The destination's consumers need an inbox, which makes their effects happen once.")
		if Transacts(p.To) {
			explain("Giving the bridge its own inbox (--inbox) makes it exactly once, because the messages are then sent in transactions of %s.", p.To.Broker)
		} else {
			explain("An inbox of the bridge's own (--inbox) removes redeliveries, but not the copies from its own retries.")
		}
	}
	note := func(format string, a ...any) { out.Notes = append(out.Notes, fmt.Sprintf(format, a...)) }
	switch p.From.Entries[boundary.DeliverOrderRedelivery].Declared {
	case boundary.None, boundary.Overtaken:
		note("%s does not deliver the messages of a key in order; they are moved as they arrive.", p.From.Broker)
	default:
		if text := p.From.Entries[boundary.DeliverOrderRedelivery].Note; text != "" {
			note("Order per key at the source, after a redelivery: %s", text)
		}
	}
	if p.Stays {
		return out
	}
	if p.To.Entries[boundary.PublishOrderKey].Declared == boundary.None {
		note("%s does not keep the messages of a key in order.", p.To.Broker)
	}
	if from, to := p.From.Limits[boundary.LimitBody], p.To.Limits[boundary.LimitBody]; from.Narrower(to) {
		note("%s accepts bodies of %s, but %s only of %s. Larger ones are refused.", p.From.Broker, boundary.LimitBody.Text(from), p.To.Broker, boundary.LimitBody.Text(to))
	}
	return out
}
