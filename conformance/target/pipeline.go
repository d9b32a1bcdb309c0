package target

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/onceline/onceline/broker"
)

// Checkpoints is the kind of [Store] in which pipelines keep their checkpoints. Such a
// store sets Pipelines instead of Open.
const Checkpoints = "checkpoints"

// Pipelines runs pipelines that take checkpoints.
type Pipelines struct {
	// Run runs a pipeline until ctx ends, and then returns nil. If the source or sink doesn't
	// support p's settings, it returns [broker.ErrUnsupported] or [broker.ErrInvalid] before it
	// reads any input. It returns [ErrOutputLost] if the broker has dropped the output of a
	// recorded checkpoint.
	Run func(ctx context.Context, p Pipeline) error
	// Beside starts a second broker, to be the source of a cross-broker pipeline. than names the
	// broker under test, and the second one must be a different product. The instance must have
	// a URL, and its receivers must be able to start at a position.
	Beside func(ctx context.Context, than string) (*Instance, error)
}

// ErrOutputLost is returned by [Pipelines].Run if the broker has dropped output that a
// checkpoint had recorded.
var ErrOutputLost = errors.New("conformance: output of a checkpoint is lost")

// Pipeline describes a pipeline to run. For each input it publishes a message with the
// same ID and key. The body is the number of inputs read so far, in decimal; the count is
// part of the checkpointed state.
type Pipeline struct {
	Address string // the store's address, from Store.Make
	Sink    PipelineSink
	From    End    // the broker to read
	Source  string // the subscription, which nothing else reads
	To      End    // the broker to write
	Topic   string // the output topic
	// Interval is the time between checkpoints.
	Interval time.Duration
	// Batch, if not 0, is the number of inputs that triggers a checkpoint early.
	Batch int
	// Steps is the timeout for taking a checkpoint or recovering from one. Away is the longest
	// downtime that the pipeline must survive without losing output. The transaction timeout is
	// the sum of Interval, Steps and Away.
	Steps, Away time.Duration
	// Rewind selects what happens if the broker has dropped a checkpoint's output. If it is
	// true, the pipeline rereads the input and produces that output again. Otherwise Run returns
	// [ErrOutputLost].
	Rewind bool
	// Step, if not nil, is called at each step and may block until ctx ends. Its error
	// fails the step.
	Step func(ctx context.Context, s PipelineStep) error
	// Metric receives the pipeline's metrics, and Log its log.
	Metric func(name string, value float64)
	Log    *slog.Logger
}

// End is the broker at one end of a pipeline.
type End struct {
	URL string // the URL for broker.Open
	// Open opens a connection if URL is empty.
	Open func(ctx context.Context) (broker.Conn, error)
}

// PipelineSink is how a pipeline writes its output.
type PipelineSink string

// The sinks.
const (
	Transacted PipelineSink = "transacted" // in a broker transaction that spans the checkpoint
	Relayed    PipelineSink = "relayed"    // to an outbox in the checkpoint's store, from which a relay publishes it
)

// PipelineStep is a point at which a probe can stop a pipeline.
type PipelineStep string

// The steps.
const (
	PipelineRead  PipelineStep = "read"     // a message was read
	Preparing     PipelineStep = "prepare"  // a checkpoint begins
	Prepared      PipelineStep = "prepared" // the broker has all output, but the checkpoint is not recorded
	Recorded      PipelineStep = "recorded" // the checkpoint is in the store, and its output isn't committed
	Committed     PipelineStep = "committed"
	Resolved      PipelineStep = "resolved" // after a restart, the last checkpoint's prepared output was committed
	Marked        PipelineStep = "marked"   // the store has recorded that the prepared output is committed
	PipelineRelay PipelineStep = "sent"     // a relay has published, but has not yet recorded that in the store
)
