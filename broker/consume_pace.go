package broker

import "time"

// untimed is how long a handler is assumed to take until one has returned.
const untimed = 10 * time.Second

// pace times the handlers, and estimates how much work fits into a lease that can't be extended.
type pace struct {
	lease    time.Duration // the longest that a delivery of the last Receive had left
	unleased bool          // the deliveries of the last Receive had no lease
	slowest  time.Duration // of the recent handlers; zero until one has returned
	crowded  string        // the last key whose next message had waited too long
}

// received takes in the leases of ds.
func (p *pace) received(ds []Delivery, now time.Time) {
	p.lease, p.unleased = 0, true
	for i := range ds {
		if !ds[i].Lease.IsZero() {
			p.lease, p.unleased = max(p.lease, ds[i].Lease.Sub(now)), false
		}
	}
}

// observe takes in how long a handler took. One slow handler is forgotten gradually.
func (p *pace) observe(took time.Duration) {
	p.slowest = max(took, p.slowest-p.slowest/16, 1)
}

// tooLate reports whether a handler would probably outlast deadline, although it
// would finish within a fresh lease.
func (p *pace) tooLate(deadline, now time.Time) bool {
	return !deadline.IsZero() && deadline.Sub(now) < p.slowest && p.slowest < p.lease-p.lease/10
}

// withinLease cuts free to what can be finished within a fixed lease; mu is held. limit
// is how many deliveries may be in flight.
func (c *consumer) withinLease(free, limit int) int {
	if !c.limits.FixedLease || c.o.Semantics == AtMostOnce || c.pace.unleased {
		return free
	}
	// As many may wait as one worker gets through in half a lease, for they may all
	// have the same key.
	depth := int(min(c.limits.Lease/2/untimed, time.Duration(limit)))
	if c.pace.slowest > 0 {
		depth = int(min(c.pace.lease/2/c.pace.slowest, time.Duration(limit)))
	}
	if depth == limit {
		return free
	}
	ready, behind := c.ready.len, 0 // behind the running or resting task of their key
	for t := c.hand.first; t != nil; t = t.behind {
		// The next delivery may well have the key of a task that is being returned, or
		// the crowded one, and would have to be returned too.
		if t.after != nil || t.returned != nil && t.stage != held || c.pace.crowded != "" && t.key(c) == c.pace.crowded && t.stage <= running {
			behind++
		}
	}
	if behind == 0 && c.running+ready < c.o.Workers {
		return min(free, max(depth-ready, 1))
	}
	return min(free, depth-ready-behind)
}
