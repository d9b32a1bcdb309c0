package dedup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/onceline/onceline/dedup/internal/relayhub"
)

// Under a light load, the commit of a transaction also leases the rows that it has added, and they are
// sent without a turn. The lease is the record of a turn that has ended before its Publish (see
// relay_late.go), so all relays leave the rows and their keys alone, and the same code records the result.

const (
	// commitLease is how long the rows wait if their process ends. A Publish that lasts for longPatience
	// extends the lease.
	commitLease = 5 * time.Second
	// minLeaseWindow is the shortest usable dedup window that leaves time for a retry after commitLease.
	minLeaseWindow = 4 * commitLease
	// A transaction with more rows or bytes in a topic is left to a turn.
	maxLeasedRows  = 16
	maxLeasedBytes = 64 << 10
	// maxLeases is the maximum number of a topic's transactions whose leased rows are in flight.
	maxLeases = 8
	// leasePause follows a lease that the database has refused, which has cost its commit round trips.
	leasePause = time.Minute
)

// A commitLeaser is a [relayhub.Store] whose commits can lease rows.
type commitLeaser interface {
	// LeaseAtCommit makes the commit of tx lease the rows that tx has added, unless they are delayed or
	// their key has an earlier row. It returns nil if tx can't do that. After the commit, result returns
	// the leased rows in order, or the error of the lease, which has not affected the transaction.
	LeaseAtCommit(tx any, l relayhub.Lease) (result func() ([]OutboxRow, error))
	ReadHorizon(ctx context.Context) (relayhub.Horizon, error)
}

// leaseAtCommit implements [relayhub.Subscriber].Lease.
func (x *relayRun) leaseAtCommit(tx any, added relayhub.Added) (end func(committed bool)) {
	r := x.r
	store, ok := r.hub.Store().(commitLeaser)
	if !ok || !x.hold() {
		return nil
	}
	t, leave := x.beginLease(store, added)
	if t == nil {
		x.running.Done()
		return nil
	}

	reason := fmt.Sprintf("%s (attempt %016x)", relayhub.LeaseReason, rand.Uint64())
	result := store.LeaseAtCommit(tx, relayhub.Lease{Topic: r.topic, Reason: reason, Duration: commitLease, Guard: r.o.Window > 0})
	if result == nil {
		leave()
		x.running.Done()
		return nil
	}

	return func(committed bool) {
		defer x.running.Done()
		if !committed { // if the outcome is unknown, a turn sends the rows after their lease
			leave()
			return
		}

		rows, err := result()
		if err != nil {
			x.pauseLeases()
		}
		if len(rows) < added.Rows {
			x.wake()
		}
		if len(rows) == 0 {
			leave()
			return
		}
		r.hub.Leases.Observe(rows[len(rows)-1].Seq)
		t.sendLeased(rows, reason, leave)
	}
}

// beginLease returns the turn that will send the leased rows, or nil if the rows are left to an ordinary
// turn. The caller must call leave once the result is recorded.
func (x *relayRun) beginLease(store commitLeaser, added relayhub.Added) (t *turn, leave func()) {
	r := x.r
	allowed, mustRead := r.hub.Leases.Allows()
	if mustRead {
		x.running.Go(func() { r.hub.Leases.ReadHorizon(x.ctx, x.withShare(store.ReadHorizon)) })
	}
	if !allowed || !x.canSendAtOnce(added) {
		return nil, nil
	}
	leaveGate, ok := r.o.Gate()
	if !ok {
		return nil, nil
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	if x.leases >= maxLeases || time.Now().Before(x.leasesPausedUntil) {
		leaveGate()
		return nil, nil
	}
	x.leases++
	return &turn{r: r, run: x, ctx: x.ctx, hard: x.hard, woken: x.woken, began: time.Now()}, func() {
		leaveGate()
		x.mu.Lock()
		defer x.mu.Unlock()
		x.leases--
	}
}

// withShare makes read wait for one of the relays' connections.
func (x *relayRun) withShare(read func(context.Context) (relayhub.Horizon, error)) func(context.Context) (relayhub.Horizon, error) {
	return func(ctx context.Context) (h relayhub.Horizon, err error) {
		err = x.r.withConnection(ctx, relayhub.Normal, func() error {
			h, err = read(ctx)
			return err
		})
		return h, err
	}
}

// canSendAtOnce reports whether one Publish can take the rows now, and is likely to succeed.
func (x *relayRun) canSendAtOnce(added relayhub.Added) bool {
	r := x.r
	// Until the publisher is open, nothing was accepted, and the options may still change.
	if !r.health.acceptedAfter(x.began) {
		return false
	}
	fits := added.Rows <= maxLeasedRows && added.Bytes <= min(maxLeasedBytes, r.sizer.byteLimit(&r.o))
	hasTime := r.o.Window <= 0 || r.o.Window-r.o.Margin >= minLeaseWindow
	isHealthy := !r.failing(x) && !x.suspect()
	return fits && hasTime && isHealthy && x.mayBegin()
}

func (x *relayRun) pauseLeases() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.leasesPausedUntil = time.Now().Add(leasePause)
}

// sendLeased starts the Publish of leased rows, and calls leave when its result is recorded. It doesn't
// block. If the commit has used up too much of the lease, or a pause has begun, it releases the rows.
func (t *turn) sendLeased(rows []OutboxRow, reason string, leave func()) {
	t.decode(rows)
	t.pickWave()
	isComplete := len(t.wave) == len(rows)
	if !isComplete || time.Since(t.began) >= longPatience || t.r.isPaused() {
		t.run.running.Go(func() {
			defer leave()
			t.changeLease(relayhub.Late{Pending: reason, Reason: "its writer has left it to a relay", Unstored: true})
			t.run.wake()
		})
		return
	}

	c := t.newCall(t.wave)
	returned := make(chan *publishCall, 1)
	t.late = &lateCalls{calls: []*publishCall{c}, returned: returned, reason: reason, isLeased: true}
	t.run.finishLate(t, leave)
	go func() {
		t.r.publish(t.hard, c)
		t.r.hub.Unanswered.Store(0)
		returned <- c
	}()
}

// changeLease records the same change for each of the turn's rows.
func (t *turn) changeLease(change relayhub.Late) {
	results := make([]relayhub.Late, len(t.rows))
	for i := range t.rows {
		results[i] = change
		results[i].Seq = t.rows[i].Seq
	}
	t.storeLate(results)
}
