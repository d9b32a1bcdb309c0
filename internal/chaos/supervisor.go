package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"
)

// kills lists the kills of a service in their order. Each kill can add one to
// the delivery count of every prefetched message. Three kills and one expired
// lease stay within the lowest default delivery limit, which is five in a Kafka
// share group.
var kills = []Kind{KillBeforeAck, KillAfterAck, KillBeforeAck}

const (
	// maxKillGap is the largest number of acks between a start of the service and
	// its next kill.
	maxKillGap = 4
	// maxFailedStarts is the number of consecutive failed starts at which the test ends with an
	// error. A start has failed if the service exits with an error without having received a
	// message.
	maxFailedStarts = 5
	restartPause    = 200 * time.Millisecond
	// stopGrace is the time between SIGTERM and SIGKILL at the end of a test.
	stopGrace = 5 * time.Second
)

var errSurvived = errors.New("a process of the service survived a kill and is still running, because it left the command's process group; " +
	"run the service in the foreground, and redirect the output of any daemon that it starts")

// supervisor runs the service, kills it at some of its acks, and restarts it.
type supervisor struct {
	test   Test
	random *rand.Rand

	mu         sync.Mutex
	process    *command // nil while the service is down
	received   bool     // a message was delivered since the service started
	killed     bool     // the supervisor has killed this process
	killsDone  int
	acksToKill int
	stopKills  bool
	lastChange time.Time // of a delivery or a kill
	lastAck    time.Time
}

func newSupervisor(test Test, seed uint64) *supervisor {
	// The first kill happens at the first ack, because a client that commits
	// periodically may send only one.
	return &supervisor{test: test, random: rand.New(rand.NewPCG(seed, 0)), acksToKill: 1}
}

func (s *supervisor) noteDelivery() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.received, s.lastChange = true, time.Now()
}

// noteAck kills the service if that is due, and reports whether the ack must be lost. The
// broker has received the ack, but has neither applied it nor responded.
func (s *supervisor) noteAck(record func(Kind, string)) (lose bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastAck = time.Now()
	if s.killed {
		// The process may have sent more acks before it died. If its ack was
		// dropped, drop these too, because a cumulative ack would also settle the
		// earlier message.
		return kills[s.killsDone-1] == KillBeforeAck
	}
	if s.process == nil || !s.received || s.stopKills || s.killsDone == len(kills) {
		return false
	}
	if s.acksToKill--; s.acksToKill > 0 {
		return false
	}
	// Schedule the next kill. The second kill happens at the first ack after the
	// restart, because a short test may have no later ack. That kill must not be
	// missed: it is the only one whose ack is applied, so only it catches a
	// service that acks before doing its work.
	if s.acksToKill = 1; s.killsDone > 0 {
		s.acksToKill += s.random.IntN(maxKillGap)
	}
	if !s.process.signal(syscall.SIGKILL) {
		return false
	}
	kind := kills[s.killsDone]
	s.killed, s.killsDone, s.lastChange = true, s.killsDone+1, time.Now()
	if kind == KillBeforeAck {
		record(kind, "the service is killed, and its ack is lost")
	} else {
		record(kind, "the service is killed, and its ack is applied")
	}
	return kind == KillBeforeAck
}

// endKills prevents further kills, and reports whether the service was killed at
// least once.
func (s *supervisor) endKills() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopKills = true
	return s.killsDone > 0
}

// quietFor returns how long the service has been idle. sinceChange is the time
// since the last delivery or kill. sinceAny is the time since the last delivery,
// kill or ack. Both are zero before the first delivery.
func (s *supervisor) quietFor() (sinceChange, sinceAny time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastChange.IsZero() {
		return 0, 0
	}
	return time.Since(s.lastChange), min(time.Since(s.lastChange), time.Since(s.lastAck))
}

func (s *supervisor) start() (*command, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	process, err := startCommand(s.test.Service, s.test.Env, s.test.Output)
	s.process, s.received, s.killed = process, false, false
	return process, err
}

// noteExit records that the service's process has exited. It reports whether the
// supervisor killed the process, and whether the process received a message.
func (s *supervisor) noteExit() (killed, received bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.process = nil
	return s.killed, s.received
}

// run keeps the service running until ctx ends, and then stops it. It returns an error if
// the service can't start, or survives a kill.
func (s *supervisor) run(ctx context.Context) error {
	for failures := 0; ; {
		process, err := s.start()
		if err != nil {
			return err
		}
		select {
		case <-process.done:
		case <-ctx.Done():
			s.endKills()
			process.signal(syscall.SIGTERM)
			grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
			defer cancel()
			_ = process.wait(grace) // the exit status doesn't change the result
		}
		killed, received := s.noteExit()
		if killed && process.escaped {
			return errSurvived
		} else if ctx.Err() != nil {
			return nil
		}
		if failures++; received || process.err == nil {
			failures = 0
		}
		if failures == maxFailedStarts {
			return fmt.Errorf("the service failed %d times in a row before it received a message: %w", failures, process.err)
		}
		if !killed {
			fmt.Fprintf(s.test.Output, "the service ended by itself (%s) and is restarted\n", exitStatus(process.err))
		}
		select {
		case <-time.After(restartPause):
		case <-ctx.Done():
			return nil
		}
	}
}

func exitStatus(err error) string {
	if err == nil {
		return "exit status 0"
	}
	return err.Error()
}
