package contract_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/broker"
)

// This file checks the four priorities of Consume's failure policy under a seeded mix of hazards. A
// reported stall is no excuse: each healthy message has a longest wait, unless a rule in waitExemption
// names the reason why it can have none.

var (
	firstSeed = flag.Uint64("progress.seed", 0, "the first seed of the progress tests")
	seedCount = flag.Uint64("progress.seeds", 0, "how many seeds the progress tests run in each cell, in place of their defaults")
)

const (
	trafficTime = 30 * time.Minute
	tenantKey   = "tenant"

	// promptWait covers a restart and a rebalance. retryWait adds the longest backoff, and attemptsWait
	// is the time of ten attempts whose retries are paced.
	promptWait   = 2 * time.Minute
	retryWait    = promptWait + 5*time.Minute
	attemptsWait = 20 * time.Minute
)

// hazards is the plan of one seed. Its times are minutes from the start.
type hazards struct {
	limit       int            // Entity.MaxDeliveries
	bad         map[int]string // the key of the bad message of a minute
	tenant      bool           // twelve messages of tenantKey fail each minute, until they overflow the room
	large       bool           // large bodies fill the default room; otherwise MaxInFlight is 32
	outageFrom  int
	outageUntil int // zero without an outage
	stops       []int

	backlogKeys int  // healthy messages of this number of keys fill the room at the start of the outage
	luckyAt     int  // from this minute of the outage on, one call succeeds; zero if none does
	burst       bool // bad messages, each with its own key, fill a room of 128 at the start
	oneKeyless  bool // the only healthy message without a key arrives in the outage's first minute

	failKeyed func() error // if it is set, a failing handler of a keyed message returns its result
}

func planHazards(seed uint64) hazards {
	random := rand.New(rand.NewPCG(seed, 0))
	h := hazards{limit: []int{0, 1, 0, 2, 0, 3, 0, 5, 20}[seed%9], bad: map[int]string{}, tenant: random.IntN(2) == 0}
	h.large = h.tenant && random.IntN(3) == 0
	for range random.IntN(3) {
		h.bad[random.IntN(20)] = []string{"", "", "a", "lone"}[random.IntN(4)]
	}
	if random.IntN(2) == 0 {
		h.outageFrom = 1 + random.IntN(10)
		h.outageUntil = h.outageFrom + 3 + random.IntN(16)
	}
	for range random.IntN(4) {
		h.stops = append(h.stops, random.IntN(30))
	}
	return h
}

// planFullRoom returns a plan in which the room is full while almost nothing succeeds.
func planFullRoom(seed uint64) hazards {
	random := rand.New(rand.NewPCG(seed, 1))
	switch seed % 3 {
	case 0: // a key has had a dead letter before the outage
		from := 17 + random.IntN(3)
		return hazards{bad: map[int]string{random.IntN(2): "backlog0"}, backlogKeys: 1 + random.IntN(3), outageFrom: from, outageUntil: from + 8}
	case 1: // one call succeeds after the first probe
		return hazards{backlogKeys: 2 + random.IntN(3), outageFrom: 1, luckyAt: 12 + random.IntN(5), outageUntil: 25}
	}
	return hazards{burst: true}
}

// journey is what has happened to one message.
type journey struct {
	id, key            string
	healthy            bool
	published, handled time.Time
	seen, metOutage    bool
}

// progressRun runs one plan on one cell.
type progressRun struct {
	*trial
	hazards
	began  time.Time
	limits broker.ReceiverLimits
	dead   map[string]bool

	journeysMu sync.Mutex
	journeys   []*journey // in the order of publishing
	byID       map[string]*journey
	isRepaired bool
	wasLucky   bool
}

func (r *progressRun) minute(n int) time.Time { return r.began.Add(time.Duration(n) * time.Minute) }

func (r *progressRun) handle(_ context.Context, _ *process, d *broker.Delivery) error {
	time.Sleep(200 * time.Millisecond) // a stop finds running handlers, and prefetched messages
	err := r.attempt(d)
	if err != nil && d.Key != "" && r.failKeyed != nil {
		return r.failKeyed()
	}
	return err
}

// attempt records a call for d, and returns its result.
func (r *progressRun) attempt(d *broker.Delivery) error {
	r.journeysMu.Lock()
	defer r.journeysMu.Unlock()
	j, now := r.byID[d.ID], time.Now()
	j.seen = true
	switch {
	case !j.healthy && !r.isRepaired:
		return errHandler
	case r.luckyAt > 0 && !r.wasLucky && now.After(r.minute(r.luckyAt)):
		r.wasLucky = true
	case now.After(r.minute(r.outageFrom)) && now.Before(r.minute(r.outageUntil)):
		j.metOutage = true
		return errHandler
	}
	j.handled = cmp.Or(j.handled, now)
	return nil
}

func (r *progressRun) send(healthy bool, size int, keys ...string) {
	for _, key := range keys {
		r.journeysMu.Lock()
		j := &journey{id: fmt.Sprint("m", len(r.journeys)), key: key, healthy: healthy, published: time.Now()}
		r.journeys = append(r.journeys, j)
		r.byID[j.id] = j
		r.journeysMu.Unlock()

		m := broker.Message{ID: j.id, Key: key, Body: []byte(strings.Repeat("x", size))}
		at.Publish(r, r.publisher, m)
		r.confirmed = append(r.confirmed, m)
	}
}

// applyLimit states the plan's delivery limit, unless the broker has no such setting.
func (r *progressRun) applyLimit() {
	if r.limit == 0 {
		return
	}
	limited := r.entity
	limited.Topic, limited.MaxDeliveries = "limited", r.limit
	switch err := r.observer.Ensure(r.Context(), limited); {
	case err == nil:
		r.entity = limited
	case errors.Is(err, broker.ErrUnsupported), errors.Is(err, broker.ErrInvalid):
		r.Log("the group keeps its default limit, because the broker refuses this one:", err)
		r.limit = 0
	default:
		r.Fatal(err)
	}
}

func (r *progressRun) run() {
	r.applyLimit()
	at.Close(r, r.observer)
	tenantSize := 200_000
	if !r.large {
		tenantSize = 1
		r.options.MaxInFlight = 32
	}
	if r.burst {
		r.options.MaxInFlight = 128
	}
	r.startProducer(r.entity)
	r.began = time.Now()
	r.setFault(r.handle)
	replica := r.start()
	replica.receiver.As(&r.limits)

	for minute := range int(trafficTime / time.Minute) {
		time.Sleep(time.Until(r.minute(minute)))
		if key, ok := r.bad[minute]; ok {
			r.send(false, 1, key)
		}
		if r.tenant {
			r.send(false, tenantSize, slices.Repeat([]string{tenantKey}, 12)...)
		}
		r.fillRoom(minute)
		r.send(true, 1, "a")
		if !r.oneKeyless || minute == r.outageFrom {
			r.send(true, 1, "")
		}
		r.send(true, 1, fmt.Sprint("customer", minute))
		if slices.Contains(r.stops, minute) {
			r.send(true, 1, slices.Repeat([]string{"", "b"}, 10)...)
			time.Sleep(100 * time.Millisecond)
			replica.stop()
			replica = r.start()
		}
	}

	if r.burst {
		r.checkProbes()
	}
	dead := r.awaitJourneys(r.longestWait(), func(j *journey) bool { return j.healthy && r.waitExemption(j) == "" })
	r.checkWaits(dead)
	r.journeysMu.Lock()
	r.isRepaired = true
	r.journeysMu.Unlock()
	r.awaitJourneys(3*retryWait, func(*journey) bool { return true })
	r.stopAll()
	r.checkFates(r.collectDeadLetters())
	if r.entity.Ordered || r.limits.CumulativeAcks {
		r.checkKeyOrder()
	}
}

// fillRoom sends the burst or the backlog of the plan, if it is due in this minute.
func (r *progressRun) fillRoom(minute int) {
	if r.burst && minute == 0 {
		for i := range 300 {
			r.send(false, 1, fmt.Sprint("burst", i))
		}
	}
	if r.backlogKeys > 0 && minute == r.outageFrom {
		size := 1
		if r.large {
			size = 600_000
		}
		time.Sleep(time.Second)
		for i := range 120 {
			r.send(true, size, fmt.Sprint("backlog", i%r.backlogKeys))
		}
	}
}

// checkProbes checks that a receiver which the burst has stopped makes probes, except on a log.
func (r *progressRun) checkProbes() {
	dead := r.collectDeadLetters()
	r.journeysMu.Lock()
	defer r.journeysMu.Unlock()
	if slices.ContainsFunc(r.journeys, func(j *journey) bool { return !j.handled.IsZero() }) {
		return // the receiver was not stopped
	}
	if hasProbed, want := len(dead) > 0, !r.limits.CumulativeAcks; hasProbed != want {
		r.Errorf("the stopped receiver has made %d probes in %s; it should make some: %t", len(dead), trafficTime, want)
	}
}

// awaitJourneys waits until the selected messages are handled or dead, or until limit has passed. It
// returns the dead letters. Some traffic continues, because a bad message looks like an outage without it.
func (r *progressRun) awaitJourneys(limit time.Duration, selected func(*journey) bool) map[string]bool {
	for end := time.Now().Add(limit); ; {
		dead := r.collectDeadLetters()
		r.journeysMu.Lock()
		isWaiting := slices.ContainsFunc(r.journeys, func(j *journey) bool {
			return selected(j) && j.handled.IsZero() && !dead[j.id]
		})
		r.journeysMu.Unlock()
		if !isWaiting || time.Now().After(end) {
			return dead
		}
		r.send(true, 1, fmt.Sprint("late", len(r.confirmed)))
		time.Sleep(retryWait)
	}
}

// collectDeadLetters consumes the new dead letters, and returns the IDs of all. A listing would miss
// some of a FIFO queue.
func (r *progressRun) collectDeadLetters() map[string]bool {
	conn := r.connect(r.open)
	defer at.Close(r, conn)
	ctx, cancel := context.WithTimeout(r.Context(), 20*time.Second)
	defer cancel()
	err := broker.Consume(ctx, at.Subscribe(r, conn, r.entity.DeadLetters()), func(_ context.Context, d *broker.Delivery) error {
		r.dead[d.ID] = true
		return nil
	}, broker.ConsumeOptions{Workers: 1, MaxInFlight: 64})
	if err != nil {
		r.Fatal(err)
	}
	return r.dead
}

// isBlockedBy reports whether a bad message with the given key is one that j may have to wait for. In
// some ordered groups, a message holds up the other keys of its queue or partition.
func (r *progressRun) isBlockedBy(j *journey, key string) bool {
	sharesPartitions := r.entity.Ordered && r.mode.emulator == "nats"
	keylessShareASession := r.entity.Ordered && r.mode.emulator == "servicebus"
	sharesKey := key == j.key && (key != "" || keylessShareASession)
	return sharesKey || r.limits.MaxUnsettled == 1 || sharesPartitions
}

// waitExemption returns why the healthy message j has no longest wait, or "".
func (r *progressRun) waitExemption(j *journey) string {
	for minute, key := range r.bad {
		isEndless := key != "" && r.entity.Ordered && r.limit == 0
		if isEndless && !r.minute(minute).After(j.published) && r.isBlockedBy(j, key) {
			return "an Ordered key that states no limit waits for its bad message, and so does a serial queue or partition (RMQ-F-451, NATS-F-26)"
		}
		hasTinyRoom := r.limit > 0 && r.limit <= 3
		if r.tenant && hasTinyRoom && !r.minute(minute).After(j.published) {
			return "another message fails while the tenant fills the room, which looks like an outage of two keys"
		}
	}
	if r.burst {
		return "bad messages of many keys fill the room, which looks like an outage"
	}
	cannotDelayNacks := r.mode.emulator == "servicebus" || r.shareGroups
	if r.tenant && cannotDelayNacks && len(r.stops) > 0 {
		return "after a stop, the broker delivers the tenant's whole backlog first, which looks like an outage (SB-F-21, KAF-F-45)"
	}
	if !r.tenant || !r.entity.Ordered || r.memory != nil {
		return ""
	}
	switch {
	case r.mode.emulator != "sqs" && r.mode.emulator != "pubsub":
		return "the broker can't hold back only the failing key of an Ordered group, and its messages may not be given up early"
	case r.limit > 0 && r.limit < 5:
		return "the messages behind a failing key have no delivery to spare, and an Ordered group may not give them up early"
	}
	return ""
}

// longestWait returns the limit of allowedWait.
func (r *progressRun) longestWait() time.Duration {
	return retryWait + time.Duration(len(r.bad)+len(r.stops)+1)*attemptsWait
}

// allowedWait returns how long the healthy message j may wait, not counting an outage.
func (r *progressRun) allowedWait(j *journey) time.Duration {
	wait, blockers := promptWait, 0
	if j.published.Before(r.minute(r.outageUntil).Add(retryWait)) && r.outageUntil > 0 {
		wait = retryWait
	}
	for _, key := range r.bad {
		if r.isBlockedBy(j, key) {
			blockers++
		}
	}
	// Only a dead letter makes room if the broker can't take the tenant's messages back.
	takesBack := r.limit == 0 && !r.limits.CumulativeAcks && r.mode.emulator != "servicebus" && !r.shareGroups
	if r.tenant && !takesBack {
		blockers++
	}
	if blockers > 0 { // a restart begins the attempts again
		wait += time.Duration(blockers+len(r.stops)) * attemptsWait
	}
	return wait
}

// checkWaits checks that healthy messages keep flowing.
func (r *progressRun) checkWaits(dead map[string]bool) {
	r.journeysMu.Lock()
	defer r.journeysMu.Unlock()
	exempt := map[string]int{}
	for _, j := range r.journeys {
		if dead[j.id] || !j.healthy {
			continue
		}
		if why := r.waitExemption(j); why != "" {
			exempt[why]++
			continue
		}

		from, until := j.published, cmp.Or(j.handled, time.Now())
		if end := r.minute(r.outageUntil); until.After(r.minute(r.outageFrom)) && end.After(from) {
			from = end
		}
		if wait, allowed := until.Sub(from), r.allowedWait(j); wait > allowed {
			r.Errorf("%s of key %q, published after %s, waited for %s, and may wait for %s; handled: %t",
				j.id, j.key, j.published.Sub(r.began), wait, allowed, !j.handled.IsZero())
			return
		}
	}
	for why, n := range exempt {
		r.Logf("%d messages have no longest wait, because %s", n, why)
	}
}

// checkFates checks that no message is lost or given up unseen, and that an outage has cost few.
func (r *progressRun) checkFates(dead map[string]bool) {
	var lost, unseen, blamed, outageCost []string
	for _, j := range r.journeys {
		switch {
		case !j.handled.IsZero():
			continue
		case !dead[j.id]:
			lost = append(lost, j.id)
		case !j.seen:
			unseen = append(unseen, j.id)
		case j.healthy && !j.metOutage:
			blamed = append(blamed, j.id)
		case j.healthy:
			outageCost = append(outageCost, j.id)
		}
	}
	if len(lost)+len(blamed) > 0 {
		r.Errorf("neither handled nor dead: %v; healthy, and dead without a failure: %v", lost, blamed)
	}

	if len(unseen) > 0 {
		r.Errorf("dead, and never seen by a handler: %v", unseen)
	}

	// Each replica can dead-letter the four messages that show no outage yet at a stated limit, and a probe.
	allowed := 1
	if r.limit > 0 {
		allowed += 4 * (1 + len(r.stops))
	}
	// The success allows another probe at once, and is evidence against a message that has had ten attempts.
	if r.luckyAt > 0 {
		allowed += 2 + r.backlogKeys
	}
	if r.backlogKeys > 0 && r.limits.CumulativeAcks { // keyed messages stop the receiver, and a log makes no probe of those
		allowed = 0
	}
	if r.limit > 0 && r.limit <= len(r.stops) && len(outageCost) > allowed {
		r.Logf("the outage cost %d dead letters, because its stops used up the stated limit", len(outageCost))
	} else if len(outageCost) > allowed {
		r.Errorf("the outage made dead letters of %v, and may cost %d", outageCost, allowed)
	}
}

// checkProgress runs the plans of the seeds from first on the given cells of m.
func checkProgress(t *testing.T, m mode, cells []string, planOf func(seed uint64) hazards, first, seeds uint64) {
	first = cmp.Or(*firstSeed, first)
	for _, cell := range cells {
		for seed := first; seed < first+cmp.Or(*seedCount, seeds); seed++ {
			t.Run(fmt.Sprint(cell, "/", seed), func(t *testing.T) {
				plan := planOf(seed)
				t.Logf("%+v", plan)
				captureLog(t)
				inVirtualTime(t, m, func(rig *rig) {
					s := &trial{rig: rig, open: rig.network.DialContext}
					s.entity = broker.Entity{Topic: "orders", Group: "billing", Ordered: strings.HasSuffix(cell, "+ordered")}
					defer s.stopAll()
					(&progressRun{trial: s, hazards: plan, byID: map[string]*journey{}, dead: map[string]bool{}}).run()
				})
			})
		}
	}
}

func TestHealthyMessagesKeepFlowingInMemory(t *testing.T) {
	m := mode{name: "memory"}
	checkProgress(t, m, cellsOf(m), planHazards, 1, 9)
}
