package dedup

import (
	"context"
	"fmt"
	"time"
)

// Claim is the result of an attempt to insert a marker into a store, which is
// called claiming the marker. It is unrelated to the conformance suite's
// claims.
type Claim uint8

// The results of inserting a marker. Zero is not a valid result, so a store that forgets to set
// one never permits an effect.
const (
	// Fresh means that the marker is now in the transaction, and is stored if the transaction
	// commits.
	Fresh Claim = iota + 1
	// Seen means that the marker exists. It was committed, or inserted earlier in this transaction.
	Seen
	// Held means that another transaction has inserted the marker and is still open.
	Held
	// Outside means that Key.At is not in the period for which the store keeps markers. The outcome
	// is [OutsideWindow].
	Outside
	// NotReady means that the store can't keep markers for Key.At until its maintenance has
	// run. The outcome is [Unknown].
	NotReady
)

func (c Claim) String() string {
	names := [...]string{"none", "fresh", "seen", "held", "outside", "not ready"}
	if int(c) < len(names) {
		return names[c]
	}
	return fmt.Sprintf("Claim(%d)", uint8(c))
}

// Fault classifies a store's error by whether a retry can help.
type Fault uint8

// The classes of store errors.
const (
	// Permanent means that the statement or its caller is at fault, so a retry won't help.
	Permanent Fault = iota
	// Busy means that the transaction conflicted with another, through a deadlock, a
	// serialization failure or a lock timeout. A retry may work.
	Busy
	// Lost means that the connection or the server is gone or shutting down.
	Lost
)

// Driver is the interface that a store implements for [Inbox]. T is the store's
// transaction type. All methods are safe for concurrent use. Each transaction is used by
// one goroutine at a time.
//
// A store that expires markers must delete the markers of one Claim call either all at once, or
// in the order of [Marker.Compare].
type Driver[T any] interface {
	// Transact runs f in a new transaction at READ COMMITTED or an equivalent level. It commits if
	// f returns nil. Otherwise, also after a panic, it rolls back and returns f's error. It limits
	// how long the transaction may wait for a statement or for its client, so that a frozen
	// consumer doesn't keep its markers locked for ever.
	//
	// If ctx ends, the transaction is rolled back. A commit in progress is not interrupted,
	// because its outcome would then be unknown.
	//
	// If a commit gets no response, the error is [ErrCommitUnknown]. If the transaction
	// couldn't begin, or lost its connection before the commit was sent, the error is
	// [ErrLost]. Both errors wrap the store's error and f's error. If the store refused the
	// commit, the error is neither of the two.
	Transact(ctx context.Context, f func(tx T) error) error
	// Claim tries to insert markers in tx and writes each result to claims, which has the same
	// length. The markers are distinct and sorted by [Marker.Compare] (PG-F-10). Where the store
	// can detect it, Claim doesn't wait for another transaction that holds a marker.
	//
	// It returns [ErrVerify] if tx can't detect duplicates reliably, for example because of its
	// isolation level.
	Claim(ctx context.Context, tx T, markers []Marker, claims []Claim) error
	// Release deletes markers that Claim has inserted in tx, that is, markers whose result was
	// Fresh.
	Release(ctx context.Context, tx T, markers []Marker) error
	// Savepoint sets a savepoint in tx, which has at most one. If again is true, tx
	// already has a savepoint, and the new one replaces it.
	Savepoint(ctx context.Context, tx T, again bool) error
	// Restore rolls tx back to the savepoint, which remains. It also works after a statement's
	// error has aborted tx.
	Restore(ctx context.Context, tx T) error
	// Fault classifies err by the database error that it wraps. An error that doesn't
	// come from the store is Permanent.
	Fault(err error) Fault
}

// CheckpointDriver is the interface that a store implements for package pipeline. It stores the
// checkpoints of named pipelines, and which process owns each pipeline. T is the store's
// transaction type. The caller owns the transaction, so it can commit a checkpoint together
// with effects in the same database.
//
// All methods are safe for concurrent use. Each transaction is used by one goroutine at a time.
type CheckpointDriver[T any] interface {
	// Transact works like [Driver].Transact.
	Transact(ctx context.Context, f func(tx T) error) error
	// Fault works like [Driver].Fault.
	Fault(err error) Fault
	// VerifyCheckpoints returns an [ErrVerify] error if the store's setup could lose checkpoints.
	VerifyCheckpoints(ctx context.Context) error

	// TakePipeline makes the caller the owner of a pipeline, and creates the pipeline if it is
	// missing. The returned Term is one higher than the previous owner's. Once tx commits,
	// OwnPipeline refuses the previous owner.
	TakePipeline(ctx context.Context, tx T, name string) (PipelineRow, error)
	// OwnPipeline reports whether the owner with the given term still owns the pipeline. It
	// locks the pipeline, so a concurrent TakePipeline waits until tx ends, within the timeouts
	// of Transact.
	OwnPipeline(ctx context.Context, tx T, name string, term int64) (bool, error)
	// NotePipeline sets the pipeline's Note.
	NotePipeline(ctx context.Context, tx T, name string, note []byte) error
	// Pipelines returns all pipelines, sorted by name.
	Pipelines(ctx context.Context, tx T) ([]PipelineRow, error)

	// AddCheckpoint adds a row, whose Number must be new. It deletes the rows whose Number is
	// at most row.Number - keep.
	AddCheckpoint(ctx context.Context, tx T, name string, row CheckpointRow, keep int64) error
	// MarkCheckpoint sets the State and Note of the row with the given number, and reports whether
	// the row exists.
	MarkCheckpoint(ctx context.Context, tx T, name string, number int64, state CheckpointState, note string) (bool, error)
	// Checkpoints returns the last rows of a pipeline, the newest first.
	Checkpoints(ctx context.Context, tx T, name string, limit int) ([]CheckpointRow, error)
}

// PipelineRow is a pipeline as stores keep it.
type PipelineRow struct {
	Name string
	// Term is the number of owners that the pipeline has had. It increases with
	// each takeover, and so identifies the current owner.
	Term int64
	// Note has the information that the next owner needs about this owner's sink, in package
	// pipeline's format. It is nil at first.
	Note []byte
}

// CheckpointRow is one checkpoint as stores keep it.
type CheckpointRow struct {
	// Number counts a pipeline's checkpoints from 1.
	Number int64
	// Term is the term of the owner that took the checkpoint.
	Term  int64
	State CheckpointState
	// Note is text for an operator that explains State, such as why the output was lost.
	Note string
	// Taken is the time of the checkpoint by the owner's clock, to the microsecond.
	Taken time.Time
	// Data is the checkpoint's content in package pipeline's format, which has a version and a
	// checksum.
	Data []byte
}

// CheckpointState is the state of a checkpoint's output.
type CheckpointState uint8

// The states of a checkpoint.
const (
	// CheckpointPrepared means that the sink has prepared the output and has yet to commit it.
	CheckpointPrepared CheckpointState = iota + 1
	// CheckpointCommitted means that the output is committed.
	CheckpointCommitted
	// CheckpointLost means that the broker dropped the output before it was committed, and the
	// pipeline continued without it.
	CheckpointLost
	// CheckpointUndone means that the broker dropped the output before it was committed, and the
	// pipeline returned to the previous checkpoint to produce it again.
	CheckpointUndone
)

func (s CheckpointState) String() string {
	names := [...]string{"none", "prepared", "committed", "lost", "undone"}
	if int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("CheckpointState(%d)", uint8(s))
}
