package conformance

import (
	"github.com/onceline/onceline/conformance/internal/worker"
	"github.com/onceline/onceline/conformance/target"
)

// These types describe the broker under test. Package [target] documents their fields.
type (
	// Target is a broker configuration that the suite tests. See [target.Target].
	Target = target.Target
	// Instance is a running broker. See [target.Instance].
	Instance = target.Instance
	// Deviation is a known difference of an emulator from the real broker.
	Deviation = target.Deviation
	// Node is one node of a cluster.
	Node = target.Node
)

// These types describe the faults that an [Instance] injects. See [target.Fault].
type (
	Fault     = target.Fault
	FaultOp   = target.FaultOp
	FaultKind = target.FaultKind
	Injection = target.Injection
	Network   = target.Network
)

// These types describe dedup stores and pipelines, for the claims of hop 3. See
// [target.Store] and [target.Pipelines].
type (
	Store        = target.Store
	Guard        = target.Guard
	Step         = target.Step
	Pipelines    = target.Pipelines
	Pipeline     = target.Pipeline
	PipelineSink = target.PipelineSink
	PipelineStep = target.PipelineStep
	End          = target.End
)

// The values of [FaultOp] and [FaultKind].
const (
	OnPublish    = target.OnPublish
	OnReceive    = target.OnReceive
	OnSettle     = target.OnSettle
	OnCommit     = target.OnCommit
	LoseRequest  = target.LoseRequest
	LoseResponse = target.LoseResponse
	DelayRequest = target.DelayRequest
	CutRequest   = target.CutRequest
	PushBack     = target.PushBack
)

// The kinds of [Store].
const (
	Inbox       = target.Inbox
	Position    = target.Position
	Lease       = target.Lease
	LeaseFenced = target.LeaseFenced
	Call        = target.Call
	CallKeyed   = target.CallKeyed
	Checkpoints = target.Checkpoints
)

// The values of [Step].
const (
	Claimed = target.Claimed
	Begun   = target.Begun
	Applied = target.Applied
)

// The values of [PipelineSink] and [PipelineStep].
const (
	Transacted    = target.Transacted
	Relayed       = target.Relayed
	PipelineRead  = target.PipelineRead
	Preparing     = target.Preparing
	Prepared      = target.Prepared
	Recorded      = target.Recorded
	Committed     = target.Committed
	Resolved      = target.Resolved
	Marked        = target.Marked
	PipelineRelay = target.PipelineRelay
)

// The errors that targets, stores and pipelines return to the suite. See package [target].
var (
	ErrAbsent     = target.ErrAbsent
	ErrAgain      = target.ErrAgain
	ErrParked     = target.ErrParked
	ErrOutputLost = target.ErrOutputLost
)

// StoreKinds returns the kinds of store that have claims.
func StoreKinds() []string { return target.StoreKinds() }

// RunIfWorker lets the suite start this program as a child process that it can kill and freeze.
// Call it first in main or TestMain. In such a child, it runs a consumer and does not return.
// Otherwise it returns at once. Without it, the suite simulates a crash by abandoning a
// consumer.
//
// Pass the stores of your targets. A worker process opens them itself, so killing it
// leaves them in the same state as a real crash.
func RunIfWorker(stores ...Store) { worker.RunIfWorker(stores...) }
