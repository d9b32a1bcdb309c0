// Package chaoshook connects the emulators to the test of a service in package chaos, without
// adding to their public API.
package chaoshook

import (
	"sync/atomic"
	"time"
)

// Hooks belongs to one emulator. The emulator sets the functions that it supports before it
// serves clients, and the test sets the flags.
type Hooks struct {
	// Release ends the leases and group memberships of a killed service, so that the next
	// process needn't wait for them. Only a message's first delivery counts towards its delivery
	// limit. If the broker counts every delivery, Release returns the lowest limit, otherwise 0.
	Release func() (deliveryLimit int, err error)
	// Delayed names an entity with a message that becomes due within d, or returns "".
	Delayed func(d time.Duration) string

	// Testing is set from the start of the test until its check.
	Testing atomic.Bool
	// Publishing is set while the publish command runs. A publish whose response is lost then
	// stores only its first message. If the retry duplicated a whole batch, the copies would hide
	// every message that the service loses. If the publisher expects no response, the emulator
	// stores the copy itself.
	Publishing atomic.Bool
	// Killed is set from a kill until the restart.
	Killed atomic.Bool
	// Restarted is set from the first restart after a kill.
	Restarted atomic.Bool
	// Acked is set once an ack of the service is applied.
	Acked atomic.Bool
}

// Of returns the hooks of a *fault.Set. Package fault sets it.
var Of func(faults any) *Hooks
