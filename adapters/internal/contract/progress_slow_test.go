//go:build slow

package contract_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/testing/slow"
)

// Each mode gets other seeds, so that few runs cover many plans.
func TestHealthyMessagesKeepFlowingOnEveryMode(t *testing.T) {
	slow.SkipUnderRace(t)
	for i, m := range groupModes {
		checkProgress(t, m, cellsOf(m), planHazards, uint64(10+i), 1)
	}
}

// These modes can't take a message back, so it stays in the room.
func TestHealthyMessagesKeepFlowingAfterAFullRoom(t *testing.T) {
	slow.SkipUnderRace(t)
	for _, m := range groupModes {
		if m.emulator != "kafka" && m.emulator != "servicebus" {
			continue
		}
		checkProgress(t, m, []string{m.name}, func(seed uint64) hazards {
			h := planFullRoom(seed)
			h.large = m.name == "kafka" && h.luckyAt > 0 // a log's receiver stops only if its adapter's memory is full too
			return h
		}, 0, 3)
	}
}

// The backlog of a few keys pauses their partitions, and no other message's dead letter would resume them.
func TestPausedPartitionsCauseNoProbeOfAKeylessMessage(t *testing.T) {
	slow.SkipUnderRace(t)
	m := groupModes[slices.IndexFunc(groupModes, func(m mode) bool { return m.name == "kafka" })]
	for name, failKeyed := range map[string]func() error{
		"the keys fail at once":  nil,
		"the keys are postponed": func() error { return broker.Postpone(errHandler, time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			checkProgress(t, m, []string{m.name}, func(uint64) hazards {
				return hazards{large: true, backlogKeys: 4, oneKeyless: true, outageFrom: 1, outageUntil: 25, failKeyed: failKeyed}
			}, 0, 1)
		})
	}
}

// checkBadMessageInShareGroup publishes a bad message, and more healthy ones than a share group
// delivers beyond it (KAF-F-43). Its topic has one partition.
func (s *trial) checkBadMessageInShareGroup(patience time.Duration) {
	const healthy = 2500
	s.entity = broker.Entity{Topic: "window", Group: "window-billing", Partitions: 1}
	s.startProducer(s.entity)
	s.culprit = s.publish("")
	var messages []broker.Message
	for i := range healthy {
		messages = append(messages, at.Message(fmt.Sprint("good", i)))
	}
	for part := range slices.Chunk(messages, 500) {
		at.Publish(s, s.publisher, part...)
	}

	// The third attempt waits until the window is used up, as it would with the default backoff.
	var attempts atomic.Int32
	handled := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.handled)
	}
	s.setFault(func(_ context.Context, _ *process, d *broker.Delivery) error {
		if d.ID != s.culprit {
			return nil
		}
		if attempts.Add(1) == 3 {
			waitUntil(patience, func() bool { return handled() >= 1999 })
		}
		return errHandler
	})
	s.start()
	defer s.stopAll()

	if !waitUntil(patience, func() bool { return handled() == healthy }) {
		s.Fatalf("%d of %d healthy messages were handled, after %d attempts", handled(), healthy, attempts.Load())
	}
	if dead := s.deadLetters(); len(dead) != 1 || dead[s.culprit] == "" || attempts.Load() < 10 {
		s.Errorf("after %d attempts, the dead letters are %v", attempts.Load(), dead)
	}
}

var shareMode = mode{name: "kafka-share", emulator: "kafka", shareGroups: true}

func TestBadMessageDoesNotStopAShareGroup(t *testing.T) {
	captureLog(t)
	inVirtualTime(t, shareMode, func(r *rig) {
		(&trial{rig: r, open: r.network.DialContext}).checkBadMessageInShareGroup(attemptsWait)
	})
}

func TestBadMessageDoesNotStopAShareGroupOnRealKafka(t *testing.T) {
	s := serverStart(startKafka).run(t, 1).newTrial(t, shareMode)
	s.options.Backoff = broker.FixedBackoff(200 * time.Millisecond)
	s.checkBadMessageInShareGroup(3 * time.Minute)
}
