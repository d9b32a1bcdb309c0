package conformance

import (
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/report"
)

// Bench gives a [Probe] its entities, connections, faults and clock. [Run] creates one
// for each probe. A program that tests an adapter does not need it.
type Bench = bench.Bench

// History is the list of events that a probe has recorded.
type History = bench.History

// Need is a set of features, such as restarting the broker, that a probe requires of an
// [Instance].
type Need = bench.Need

// The values of [Need]. Each comment names what the probe requires.
const (
	NeedFault   = bench.NeedFault   // Instance.Inject
	NeedCut     = bench.NeedCut     // Instance.Inject or Instance.Cut
	NeedLoss    = bench.NeedLoss    // Instance.Inject, or Instance.Cut and Instance.Network
	NeedRestart = bench.NeedRestart // Instance.Restart
	NeedKill    = bench.NeedKill    // Instance.Kill
	NeedNetwork = bench.NeedNetwork // Instance.Network
	NeedLeader  = bench.NeedLeader  // Instance.KillLeader and Instance.Settler
	NeedQuiet   = bench.NeedQuiet   // no other probe runs on a shared server
)

// Queue is the result of [CheckQueue]. Its fields are lists of message IDs:
//
//   - Lost: messages that had an OK receipt but were never delivered.
//   - Duplicated: messages that were delivered more than once without a nack.
//   - Unexpected: messages that were delivered but never published.
//   - Recovered: messages that had an Unknown receipt and were delivered.
type Queue = bench.Queue

// CheckQueue compares receipts with deliveries in a history whose queue was drained.
func CheckQueue(events []report.Event) Queue { return bench.CheckQueue(events) }

// CheckOrder returns the IDs that were delivered after a message that follows them in
// want, the publishing order of one key. With firstOnly, redeliveries are ignored.
func CheckOrder(events []report.Event, want []string, firstOnly bool) (late []string) {
	return bench.CheckOrder(events, want, firstOnly)
}

// CheckEffects returns how often the effect of each message was applied.
func CheckEffects(events []report.Event) map[string]int { return bench.CheckEffects(events) }
