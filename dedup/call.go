package dedup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onceline/onceline/broker"
)

// CallState is the progress of an external call.
type CallState uint8

// The states of a call.
const (
	// CallStarted means that an attempt has begun. After [Call].Due the attempt counts as
	// abandoned, and it is unknown whether the provider executed the call.
	CallStarted CallState = iota + 1
	// CallDone means that the call succeeded. [Call].Result is the provider's response.
	CallDone
	// CallUnresolved means that the provider may have executed the call, and that a retry could
	// execute it twice. An operator or [Calls.Reconcile] must decide; see [Calls.Open].
	CallUnresolved
	// CallFree means that the call was definitely not executed. The call may be made when its
	// message is delivered again.
	CallFree
)

func (s CallState) String() string {
	names := [...]string{"none", "started", "done", "unresolved", "free"}
	if int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("CallState(%d)", uint8(s))
}

// Call is the record of one external call.
type Call struct {
	Consumer, ID string
	State        CallState
	// Version increases with each change. ChangeCall uses it for a compare-and-set.
	Version int64
	// Token identifies the latest attempt. Each attempt has a new random token.
	Token    [8]byte
	Attempts int
	// First is the start of the earliest attempt that may have reached the provider. Changed is
	// when the record was last written. Due is when the current attempt must have ended. Times
	// are stored to the microsecond.
	First, Changed, Due time.Time
	// Request is a hash of the request, or nil if the caller gave no request.
	Request []byte
	// Result is the provider's response, once the call is done.
	Result []byte
	// Note describes the failure of a call that isn't done. For a call that was resolved
	// manually, it is the operator's note.
	Note string
}

// Marker returns the key under which the record is stored.
func (c Call) Marker() (Marker, error) { return Key{Consumer: c.Consumer, ID: c.ID}.Marker() }

// mayHaveRun reports whether the record exists, and the provider may have executed its call.
func (c Call) mayHaveRun() bool { return c.State != 0 && c.State != CallFree }

// CallDriver is the interface that a store implements for [Calls]. Each method commits its own
// changes and is safe for concurrent use. The errors are the same as for [Driver].Transact.
type CallDriver interface {
	// AddCall stores c with version 1, unless a record with its Consumer and ID exists. In both
	// cases it returns the stored record.
	AddCall(ctx context.Context, c Call) (Call, error)
	// LoadCall returns the record of a consumer and ID. If there is none, the result's State is
	// zero.
	LoadCall(ctx context.Context, consumer, id string) (Call, error)
	// ChangeCall replaces the stored record with c and increments its version, provided that
	// the stored version is c.Version. It reports whether it replaced the record.
	ChangeCall(ctx context.Context, c Call) (bool, error)
	// OpenCalls returns up to limit of a consumer's records that need reconciliation. These are
	// the CallUnresolved records, and the CallStarted records whose Due is not later than due.
	// The records are sorted by marker. For paging, only markers greater than the argument
	// after are included.
	OpenCalls(ctx context.Context, consumer string, due time.Time, after Marker, limit int) ([]Call, error)
	// ExpireCalls deletes a consumer's CallDone and CallFree records that were last changed
	// before the given time. It returns how many it deleted.
	ExpireCalls(ctx context.Context, consumer string, before time.Time) (int64, error)
	// Fault classifies an error, as [Driver].Fault does.
	Fault(err error) Fault
}

var (
	// ErrUnresolved is returned with [Unknown] if the provider may have executed the call. The
	// call is not repeated until it has been reconciled. The error is also
	// [broker.ErrUnknownOutcome].
	ErrUnresolved = fmt.Errorf("dedup: the call may have been executed and must be reconciled: %w", broker.ErrUnknownOutcome)
	// ErrOtherRequest is returned with [Failed] if the ID was already used for a different
	// request. The error is also [broker.ErrConflict].
	ErrOtherRequest = fmt.Errorf("dedup: the ID was used for another request: %w", broker.ErrConflict)
)

// NotDone marks the error of a call that was definitely not executed, because it wasn't sent or
// the provider rejected it. After any other error, the call's outcome is unknown.
func NotDone(err error) error {
	if err == nil {
		err = errors.New("the call was not executed")
	}
	return &notDone{err}
}

type notDone struct{ error }

func (e *notDone) Unwrap() error { return e.error }

// CallOptions configures [Calls].
type CallOptions struct {
	// Idempotent is how long the provider remembers an idempotency key, counted from the first
	// attempt. A call whose outcome is unknown is retried only within this period. To allow
	// for requests in flight, retries stop early by a tenth of the period, but by no more than
	// 15 s.
	//
	// Zero means that the provider has no idempotency keys, so such a call is never retried.
	Idempotent time.Duration
	// Bound is the timeout of one attempt. If an attempt records no result, the next one may
	// begin after Bound plus a margin for clock differences. Zero means a minute.
	Bound time.Duration
	// Window is how long the record of a finished call is kept, including its response. It must
	// not be shorter than Idempotent. Zero means seven days, or Idempotent if that is longer.
	Window time.Duration
	// Horizon, if not zero, is how long after a message a duplicate may still arrive.
	// NewCalls refuses a Window that is shorter than the horizon.
	Horizon Horizon
	// MaxResult is the size limit of a stored response, in bytes. A longer response isn't
	// stored, so duplicates get no response. Zero means 64 KiB.
	MaxResult int
	// Attempts is how often a request is tried while the store is unavailable or busy. Zero
	// means 5. Saving the result of a finished call is retried beyond this limit, until
	// [Call].Due. That is Bound after the attempt began, plus a margin of at most 15 s.
	Attempts int
	// Backoff is the pause between those attempts. Zero means 20 ms to 1 s.
	Backoff broker.Backoff
	// Rand returns random numbers in [0, 1) for the backoff's jitter. Nil means
	// math/rand/v2.
	Rand func() float64
	// Took, if not nil, gets the duration of each call of Once, for metrics. See
	// [Options].Took.
	Took func(messages int, took time.Duration)
}

// Calls deduplicates calls to an external provider that can't be part of a transaction, such as
// a payment or an email. It writes a record before the call, and adds the provider's response
// afterwards. Duplicates get the stored response.
//
// After a crash between the two writes, the call's outcome is unknown. If the provider has
// idempotency keys ([CallOptions].Idempotent), the call is retried with the same key, and the
// provider executes it once. Otherwise the call is not retried. [Calls.Open] lists it until you
// decide with [Calls.Resolve] or [Calls.Resume].
//
// It is safe for concurrent use.
type Calls struct {
	driver   CallDriver
	consumer string
	o        CallOptions
	attempts Options
	stats    counters
	ids      idWatch
}

// NewCalls returns the Calls of the named consumer. The name is part of every key, as in [New].
// The error is [broker.ErrInvalid] if the driver or the name is missing, or if the window is
// too short.
func NewCalls(d CallDriver, consumer string, o CallOptions) (*Calls, error) {
	if d == nil || consumer == "" {
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: NewCalls needs a driver and a consumer name")
	}
	if o.Bound == 0 {
		o.Bound = time.Minute
	}
	if o.Window == 0 {
		o.Window = max(7*24*time.Hour, o.Idempotent)
	}
	if o.MaxResult <= 0 {
		o.MaxResult = 64 << 10
	}
	switch {
	case o.Bound < 0 || o.Idempotent < 0 || o.Window < 0:
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: CallOptions.Bound is %v, Idempotent %v and Window %v; none may be negative", o.Bound, o.Idempotent, o.Window)
	case o.Window < o.Idempotent:
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: CallOptions.Window (%v) must not be shorter than Idempotent (%v)", o.Window, o.Idempotent)
	}
	if err := o.Horizon.Check(o.Window); err != nil {
		return nil, err
	}
	attempts := Options{Attempts: o.Attempts, Backoff: o.Backoff, Rand: o.Rand}.withDefaults()
	c := &Calls{driver: d, consumer: consumer, o: o, attempts: attempts, ids: idWatch{topics: watchTopics(d, "calls", consumer)}}
	if db, ok := d.(*DB); ok && db.maintenance != nil {
		db.maintenance.addCalls(c)
	}
	return c, nil
}

// Stats returns the counters of c, such as the number of messages with each
// outcome.
func (c *Calls) Stats() Stats { return c.stats.snapshot() }

// Consumer returns the name that was given to [NewCalls].
func (c *Calls) Consumer() string { return c.consumer }

// Window returns how long the records of finished calls are kept.
func (c *Calls) Window() time.Duration { return c.o.Window }

// Options returns the options of c, with the defaults filled in.
func (c *Calls) Options() CallOptions { return c.o }

// Find returns the record of id, or [broker.ErrNotFound].
func (c *Calls) Find(ctx context.Context, id string) (Call, error) {
	call, err := c.load(ctx, c.consumer, id, time.Time{})
	if err == nil && call.State == 0 {
		err = broker.Errorf(broker.ErrNotFound, nil, "dedup: the record of call %s", id)
	}
	return call, err
}

// Open lists the calls that need reconciliation. These are the unresolved calls, and the calls
// whose attempt is overdue and whose message hasn't been redelivered since.
//
// It returns up to limit calls; zero means 100. Pass the last call of the previous page as
// after, or the zero Call for the first page.
func (c *Calls) Open(ctx context.Context, after Call, limit int) ([]Call, error) {
	if limit <= 0 {
		limit = 100
	}
	var behind Marker
	if after.ID != "" {
		var err error
		if behind, err = after.Marker(); err != nil {
			return nil, err
		}
	}
	return retryCallStore(ctx, c, time.Time{}, func(ctx context.Context) ([]Call, error) {
		return c.driver.OpenCalls(ctx, c.consumer, time.Now(), behind, limit)
	})
}

// Resolve records that the provider executed a call whose outcome was unknown. From then on,
// duplicates get result as the response. call must come from [Calls.Open] or [Calls.Find]. If
// its record has changed since, or is done, the error is [broker.ErrConflict].
func (c *Calls) Resolve(ctx context.Context, call Call, result []byte, note string) error {
	call.Result = result
	return c.decide(ctx, call, CallDone, note)
}

// Resume records that the provider did not execute a call, so that the next copy of its message
// makes the call. It returns the same errors as Resolve.
func (c *Calls) Resume(ctx context.Context, call Call, note string) error {
	return c.decide(ctx, call, CallFree, note)
}

func (c *Calls) decide(ctx context.Context, call Call, state CallState, note string) error {
	if call.State != CallUnresolved && (call.State != CallStarted || time.Now().Before(call.Due)) {
		return broker.Errorf(broker.ErrConflict, nil, "dedup: call %s is %v; only an unresolved or overdue call can be resolved", call.ID, call.State)
	}
	call.State, call.Note, call.Changed = state, note, time.Now()
	ok, err := c.change(ctx, call, time.Time{})
	if err == nil && !ok {
		err = broker.Errorf(broker.ErrConflict, nil, "dedup: the record of call %s has changed; load it again", call.ID)
	}
	return err
}

// Answer is the result of looking a call up at the provider. See [Calls.Reconcile].
type Answer uint8

// The possible results of a lookup at the provider.
const (
	// StillOpen means that the outcome is still unknown. The call stays in [Calls.Open].
	StillOpen Answer = iota
	// TookPlace means that the provider executed the call. It has the effect of
	// [Calls.Resolve].
	TookPlace
	// DidNot means that the provider did not execute the call. It has the effect of
	// [Calls.Resume].
	DidNot
)

// Reconcile decides the calls that [Calls.Open] lists, and returns how many it decided. It
// passes each call to the function ask, which looks the call up at the provider, and it records
// the answers TookPlace and DidNot. ask may return DidNot only if the provider hasn't executed
// the call and can no longer do so.
//
// If ask fails, its call stays open and the error is included in the returned error. Reconcile
// stops when ctx ends.
func (c *Calls) Reconcile(ctx context.Context, ask func(ctx context.Context, call Call) (answer Answer, result []byte, note string, err error)) (decided int, err error) {
	var errs []error
	var after Call
	for {
		calls, err := c.Open(ctx, after, 0)
		if err != nil || len(calls) == 0 {
			return decided, errors.Join(append(errs, err)...)
		}
		for _, call := range calls {
			if err := ctx.Err(); err != nil {
				return decided, errors.Join(append(errs, err)...)
			}
			answer, result, note, err := ask(ctx, call)
			if err == nil {
				switch answer {
				case TookPlace:
					err = c.Resolve(ctx, call, result, note)
				case DidNot:
					err = c.Resume(ctx, call, note)
				default:
					continue
				}
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("dedup: reconcile %s: %w", call.ID, err))
				continue
			}
			decided++
		}
		after = calls[len(calls)-1]
	}
}

// Expire deletes the records of finished calls that are older than the window, and returns how
// many. Open calls stay. A [DB] does this in the background; with another store, pass c to
// [StartMaintenance].
func (c *Calls) Expire(ctx context.Context) (int64, error) {
	// The closure ignores the context with the per-request timeout, because
	// deleting a large backlog takes many transactions.
	return retryCallStore(ctx, c, time.Time{}, func(context.Context) (int64, error) {
		return c.driver.ExpireCalls(ctx, c.consumer, time.Now().Add(-c.o.Window))
	})
}
