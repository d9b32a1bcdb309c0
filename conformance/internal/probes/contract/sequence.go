package contract

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/internal/sleep"
)

// A sequence tests the bugs that need a certain order of ordinary calls, such as a Close after a cancelled
// Receive. The random traffic makes those calls too, but it can't be repeated, and its competitors and short
// leases hide a held-up message. So a sequence is serial, has no faults, and follows only its seed.
//
// Its invariant is that every stored message is held by an open receiver, acked, or deliverable at once.
// Some permitted behaviour breaks that, such as a Close that keeps its leases. The sequence is then unsure,
// and no longer demands old messages. A finding counts only if the same calls cause it again; see confirm.

// longLease outlasts a sequence, so that no expiry releases a message that an adapter has held up.
const longLease = 5 * time.Minute

// A plan determines the calls of a sequence, so that it can be repeated.
type plan struct {
	seed uint64
	// expires gives the group a short lease, and lets time pass between the steps.
	expires bool
}

// A sequence makes one call after another on a group at rest, over two connections. Only a Receive
// stays in flight during later steps. The model is the records of the messages: the rules judge each
// delivery, and a message that no receiver holds or has acked must reach a receiver that waits.
type sequence struct {
	*scenario // has the events and the error of the whole sequence, and no connection
	plan
	rand    *rand.Rand
	entity  broker.Entity
	clients [2]*scenario
	members [3]member
	topics  []*topic // the last one is the entity's current one
	created moment   // the first moment
	// unsure is set after a call that may have left messages leased, without being a bug.
	unsure   bool
	rerun    int  // the number of earlier runs that an error has ended
	adapts   bool // the broker has refused a step that later sequences avoid
	findings []finding
}

// A finding is a violation, with a key that is the same in each repeat of the sequence.
type finding struct {
	violation
	key string
	// mayBeChance is set if a correct broker can cause it now and then.
	mayBeChance bool
}

// run performs the plan's steps, after warmUp messages have passed.
func (q *sequence) run(warmUp int) {
	q.rand = rand.New(rand.NewPCG(q.seed, 0))
	q.open(warmUp)
	defer func() {
		for i := range q.members {
			q.cancelReceive(&q.members[i])
		}
		for _, c := range q.clients {
			c.closeLater()
		}
	}()

	for i := 0; i < stepsPerSequence && q.continues(); i++ {
		q.step()
	}
	if q.expires {
		q.wait(q.w.period * 3 / 2)
	}
	q.expect(&q.members[0])
	q.checkHandles()
	for i := range q.members {
		q.closeMember(&q.members[i])
	}
	q.applyRules()
}

func (q *sequence) continues() bool { return q.err == nil && len(q.findings) == 0 }

func (q *sequence) open(warmUp int) {
	w := q.w
	q.entity = q.scenario.entity("")
	if q.entity.Lease > 0 && !w.refusesLongLease.Load() {
		q.entity.Lease = longLease
	}
	if q.expires {
		w.RelaxLease(&q.entity)
	}
	q.unsure = q.expires
	for i := range q.clients {
		q.clients[i] = w.openScenario(q.ctx, q.suffix)
		q.members[i+1].client = i
	}

	q.through(0, func(c *scenario) {
		q.ensureOn(c)
		if errors.Is(c.err, broker.ErrUnsupported) || errors.Is(c.err, broker.ErrInvalid) {
			w.refusesLongLease.Store(true)
			q.adapts = true
		}
		if warmUp > 0 {
			r := c.subscribe(q.entity)
			for range warmUp {
				c.passSentinel(q.entity, r)
			}
			c.close(r)
		}
	})
	q.beginRecord(warmUp > 0)
	w.locked(func() { q.created = w.nowLocked() })
}

// ensureOn calls Ensure on c's connection. If members compete for messages, the entity has one
// partition. Otherwise the broker could assign a message to a member that has no Receive in flight.
func (q *sequence) ensureOn(c *scenario) {
	if q.entity.Ordered || q.w.Target.Exclusive {
		c.ensure(q.entity)
		return
	}
	c.must("Ensure", func(ctx context.Context) error { return bench.CreateOnOnePartition(ctx, q.w.Bench, c.conn, q.entity) })
}

func (q *sequence) beginRecord(hasPast bool) {
	t := newTopic([roles]broker.Entity{q.entity})
	t.hasPast = hasPast
	q.topics = append(q.topics, t)
}

func (q *sequence) topic() *topic { return q.topics[len(q.topics)-1] }

// through makes calls on one connection, and takes over their error.
func (q *sequence) through(client int, calls func(*scenario)) {
	c := q.clients[client]
	if q.err == nil && c.err == nil {
		calls(c)
	}
	q.err = cmp.Or(q.err, c.err)
}

// step performs one random step. It always draws the same amount of random numbers, so that a repeat
// makes the same choices although its calls had other results.
func (q *sequence) step() {
	kind := q.rand.IntN(100)
	m := &q.members[q.rand.IntN(len(q.members))]
	choices := rand.New(rand.NewPCG(q.rand.Uint64(), 0))
	client := choices.IntN(len(q.clients))
	if q.w.Target.Exclusive { // a second receiver would only cause a rebalance
		m = &q.members[0]
	}

	switch {
	case kind < 22:
		q.publishSome(client, []int{1, 1, 1, 2, 3, 12, 25}[choices.IntN(7)])
	case kind < 34:
		q.startReceive(m, []int{1, 2, 10, 100}[choices.IntN(4)])
	case kind < 44:
		q.cancelAfter(m, 10*time.Microsecond<<choices.IntN(11))
	case kind < 60:
		q.expect(m)
	case kind < 78:
		q.settleSome(m, choices)
	case kind < 87:
		q.closeMember(m)
	case kind < 90:
		q.toggleStream(m)
	case kind < 92:
		q.reconnect(client)
	case kind < 94:
		q.through(client, q.ensureOn)
		q.log("connection %d calls Ensure again", client+1)
	case kind < 96:
		q.closePublisher(client)
	default:
		q.recreate(client, choices.IntN(len(q.clients)))
	}

	// The next call follows at once, or after this one has reached the broker.
	sleep.For(q.ctx, []time.Duration{0, 0, poll, 2 * poll}[choices.IntN(4)])
	if q.expires && kind >= 60 && kind < 66 {
		q.wait(q.w.period * 2 / 3)
	}
}

func (q *sequence) wait(d time.Duration) {
	q.must("a wait", func(context.Context) error { return q.w.Wait(q.ctx, d) })
	q.log("%s pass", d)
}
