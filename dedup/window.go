package dedup

import (
	"fmt"
	"math"
	"time"

	"github.com/onceline/onceline/broker"
)

// Horizon is how long after a message's first copy another copy can arrive. The three delays can
// occur one after another, so the horizon is their sum.
type Horizon struct {
	// ProducerRetry is how long a producer keeps retrying a message, including outages of the
	// broker or the relay.
	ProducerRetry time.Duration
	// Redelivery is how long the broker keeps delivering a message that isn't
	// acked. Depending on the setup, that is the retention time, the lease
	// multiplied by the maximum number of deliveries, or the longest outage that
	// you expect.
	Redelivery time.Duration
	// Replay is how far back operators reset offsets, or the greatest age of a dead-lettered
	// message that they resubmit.
	Replay time.Duration
}

// Total is the horizon: how long markers must be kept.
func (h Horizon) Total() time.Duration { return h.ProducerRetry + h.Redelivery + h.Replay }

// Check returns a [broker.ErrInvalid] error if window is shorter than the horizon. Markers would
// then expire before the last copy of their message can arrive.
func (h Horizon) Check(window time.Duration) error {
	if total := h.Total(); window < total {
		return broker.Errorf(broker.ErrInvalid, nil,
			"dedup: markers are kept for %v, but a duplicate may arrive %v after the original (producer's retries %v, redelivery %v, replay %v) and would be applied again; lengthen the window",
			window, total, h.ProducerRetry, h.Redelivery, h.Replay)
	}
	return nil
}

// Footprint is the size of one marker in a store, in bytes, including index and free space. It
// is measured with a million markers.
type Footprint float64

// Sizing estimates the storage for the markers of one window.
type Sizing struct {
	Markers int64 // the number of markers stored at a time
	Bytes   int64
	// PerDay is the number of markers written each day. In the steady state, as many are
	// deleted.
	PerDay int64
}

func (s Sizing) String() string {
	return fmt.Sprintf("%d markers, %.1f GB, %d a day", s.Markers, float64(s.Bytes)/1e9, s.PerDay)
}

// Size estimates how many markers a store holds, and how much space they take. rate is in
// messages per second, and window is how long markers are kept. It returns the zero Sizing if
// the rate or the window isn't positive and finite.
func Size(rate float64, window time.Duration, f Footprint) Sizing {
	if !(rate > 0) || math.IsInf(rate, 0) || window <= 0 {
		return Sizing{}
	}
	n := math.Ceil(rate * window.Seconds())
	return Sizing{Markers: int64(n), Bytes: int64(n * float64(f)), PerDay: int64(math.Ceil(rate * 86400))}
}

// Duplicates estimates how many copies a day an inbox should expect, for comparison with its count
// of duplicates. It returns separate estimates for producer retries and for redeliveries. rate is
// in messages a second, and retried is the share of publishes that are sent again. restarts is the
// number of consumer restarts and rebalances a day. commitEvery is the interval at which the
// consumer commits its progress. Each restart is assumed to repeat half of the messages of one
// interval.
func Duplicates(rate, retried float64, restarts int, commitEvery time.Duration) (producer, redelivery float64) {
	return rate * 86400 * retried, float64(restarts) * rate * commitEvery.Seconds() / 2
}

// served holds the arguments of [Serves].
type served struct {
	entity broker.Entity
	more   Horizon
}

// Serves makes a handler check that its store keeps markers for long enough. e is the entity
// that the handler consumes. If the store's window is unknown or shorter than [HorizonOf](e,
// more), the handler warns through [WarnHook]. The option applies to [Handler], [LeaseHandler],
// [CallHandler] and [HandleBatch]. HandleBatch warns once for each inbox.
//
// To get an error instead of a warning, set the store's Options.Horizon.
func Serves(e broker.Entity, more Horizon) HandlerOption {
	return func(h *handling) { h.serves = &served{e, more} }
}

func (s *served) check(window time.Duration, warn func(string)) {
	if s == nil {
		return
	}
	if err := CheckWindow(window, s.entity, s.more); err != nil {
		warn(err.Error())
	}
}

// HorizonOf derives a horizon from an entity's settings. Use the argument more for the delays
// that those settings don't show. Each field of the result is the longer of that field in more
// and the following value:
//   - ProducerRetry is the entity's dedup Window. [broker.Retry] and [Relay] resend a message
//     until that window ends, and the broker stores a duplicate only if a resend arrives at the
//     end of the window.
//   - Redelivery is Lease times MaxDeliveries, as if a consumer hung on every delivery. Without
//     MaxDeliveries, the broker redelivers for as long as it retains a message, so set that
//     time in more.
//   - Replay comes only from more.
//
// If the broker has a default dedup window, set e.Window from a publisher's Limits.
func HorizonOf(e broker.Entity, more Horizon) Horizon {
	return Horizon{
		ProducerRetry: max(e.Window, more.ProducerRetry),
		Redelivery:    max(e.Lease*time.Duration(e.MaxDeliveries), more.Redelivery),
		Replay:        more.Replay,
	}
}

// CheckWindow returns a [broker.ErrInvalid] error, which names the entity, if window is shorter
// than [HorizonOf](e, more). A window of zero is unknown, which is an error too.
func CheckWindow(window time.Duration, e broker.Entity, more Horizon) error {
	name := e.Subscription
	if name == "" {
		name = e.Topic
	}
	if window <= 0 {
		return broker.Errorf(broker.ErrInvalid, nil, "dedup: the store's window for the markers of %s is unknown", name)
	}
	if err := HorizonOf(e, more).Check(window); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
