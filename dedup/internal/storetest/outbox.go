package storetest

import (
	"slices"
	"testing"
	"time"

	"github.com/onceline/onceline/dedup"
)

// OutboxSetup is an empty store for the outbox tests.
type OutboxSetup[T any] struct {
	Driver dedup.OutboxDriver[T]
	// Forward moves the store's clock.
	Forward func(d time.Duration)
	// Leased means that a dead relay keeps its lanes until turn.Bound has passed.
	Leased bool
}

// RunOutbox runs the outbox tests, or only the named ones. Each test gets a new setup.
func RunOutbox[T any](t *testing.T, setup func(t *testing.T) OutboxSetup[T], only ...string) {
	for _, b := range []struct {
		name string
		test func(*testing.T, OutboxSetup[T])
	}{
		{"Sent", outboxSent[T]},
		{"Order", outboxOrder[T]},
		{"Parked", outboxParked[T]},
		{"Pass", outboxPass[T]},
		{"FailedThenParked", outboxFailedThenParked[T]},
		{"BlockedLanes", outboxBlockedLanes[T]},
		{"Held", outboxHeld[T]},
		{"OldButNeverTried", outboxOld[T]},
		{"CompetingRelays", outboxCompetingRelays[T]},
		{"ResendAfterWindow", outboxResend[T]},
		{"RelayGone", outboxRelayGone[T]},
		{"Delayed", outboxDelayed[T]},
		{"DelayedCrowd", outboxDelayedCrowd[T]},
		{"DelayedRelayGone", outboxDelayedRelayGone[T]},
		{"DeliveryHeaders", outboxDeliveryHeaders[T]},
		{"Down", outboxDown[T]},
		{"Topics", outboxTopics[T]},
		{"Bounds", outboxBounds[T]},
		{"Stop", outboxStop[T]},
		{"Wake", outboxWake[T]},
		{"Stalled", outboxStalled[T]},
		{"Writers", outboxWriters[T]},
		{"SetAside", outboxSetAside[T]},
		{"SetAsideBehindRetry", outboxSetAsideBehindRetry[T]},
		{"LateResults", outboxLateResults[T]},
		{"SharedCheck", outboxSharedCheck[T]},
		{"AllTopics", outboxAllTopics[T]},
		{"Inspect", outboxInspect[T]},
	} {
		if len(only) > 0 && !slices.Contains(only, b.name) {
			continue
		}
		t.Run(b.name, func(t *testing.T) { b.test(t, setup(t)) })
	}
}
