package console

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker"
)

const (
	// maxJobs limits the running jobs and the kept listings of a broker.
	maxJobs = 4
	// stallTimeout ends a job that has read no message for this long.
	stallTimeout = 2 * time.Minute
)

// job is a scan, redrive or delete that runs in the background. Each dead-letter entity has
// at most one at a time, because on some brokers a scan hides messages from other scans.
type job struct {
	Title   string       // such as "Scanning"
	Total   int64        // the messages to change, or 0 if that is unknown
	Changed atomic.Int64 // counted only by a change of a whole reason
	started time.Time
	scanned atomic.Int64
	stop    context.CancelCauseFunc
	done    chan struct{}
	outcome jobResult // set before done is closed
}

// jobResult is the result of a job.
type jobResult struct {
	Listing  *listing // nil if the scan failed or the listing is no longer valid
	Success  string
	Problems []string
}

// jobFunc does a job. It calls progress with the number of messages that it has read.
type jobFunc func(ctx context.Context, conn broker.Conn, progress func(scanned int64)) jobResult

var (
	errStopped = errors.New("stopped on request")
	errStalled = errors.New("the broker returned no message for " + stallTimeout.String())
)

// causeOf returns the reason why ctx ended, if it has, and otherwise err.
func causeOf(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// Scanned returns the number of messages that the job has read.
func (j *job) Scanned() int64 { return j.scanned.Load() }

func (j *job) finished() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

func (j *job) wait(ctx context.Context) {
	select {
	case <-j.done:
	case <-ctx.Done():
	}
}

// jobOf returns the latest job of a dead-letter entity, or nil.
func (s *source) jobOf(name string) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.jobs[name]
}

// startJob starts j in place of previous, which must still be the entity's latest job.
func (s *source) startJob(name string, j, previous *job, do jobFunc) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.jobs[name] != previous || previous != nil && !previous.finished() {
		return statusErrorf(http.StatusConflict, "Another scan or change of these dead letters is in progress. Nothing was started.")
	}
	if previous == nil && len(s.jobs) == maxJobs && !s.forgetOldestJobLocked() {
		return statusErrorf(http.StatusConflict, "%d scans or changes are in progress on this broker. Wait for one, or stop it.", maxJobs)
	}
	ctx, stop := context.WithCancelCause(s.console.ctx)
	j.started, j.stop, j.done = time.Now(), stop, make(chan struct{})
	s.jobs[name] = j
	s.console.inBackground(func() {
		defer close(j.done)
		defer stop(nil)
		stalled := time.AfterFunc(stallTimeout, func() { stop(errStalled) })
		defer stalled.Stop()
		conn, err := s.connect(ctx)
		if err != nil {
			j.outcome.Problems = []string{s.console.errorText(causeOf(ctx, err))}
			return
		}
		j.outcome = do(ctx, conn, func(scanned int64) {
			j.scanned.Store(scanned)
			stalled.Reset(stallTimeout)
		})
	})
	return nil
}

// forgetOldestJobLocked removes the oldest finished job, and reports whether there was one.
func (s *source) forgetOldestJobLocked() bool {
	var oldest *job
	var oldestName string
	for name, j := range s.jobs {
		if j.finished() && (oldest == nil || j.started.Before(oldest.started)) {
			oldest, oldestName = j, name
		}
	}
	delete(s.jobs, oldestName)
	return oldest != nil
}
