// Package settle tests the claims about acks and nacks that are late, repeated, lost or
// interrupted, and about fencing.
package settle

import "github.com/onceline/onceline/conformance/internal/bench"

// Probes lists the probes of this package. Each is declared with its claims, above the
// function that runs it.
var Probes = []bench.Probe{
	afterReconnectProbe,
	beforeRedeliveryProbe,
	finalProbe,
	rebalanceProbe,
	settleAgainProbe,
	settleAnswerProbe,
	settleDurableProbe,
	settleLostResponseProbe,
	interruptedAckProbe,
	settleReplicatedProbe,
	staleProbe,
	vendorStaleProbe,
	zombieSettleProbe,
}
