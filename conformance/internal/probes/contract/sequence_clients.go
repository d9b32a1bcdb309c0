package contract

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/sleep"
)

// These steps of a sequence publish, reconnect and administer.

func (q *sequence) publishSome(client, n int) {
	if q.err != nil {
		return
	}
	ms := q.addMessages(q.topic(), n)
	q.through(client, func(c *scenario) {
		c.err = q.afterRecreation(c, "Publish", func(ctx context.Context) error {
			c.limits(q.entity)
			if c.err != nil {
				return c.err
			}
			return q.w.send(ctx, c.publishers[q.entity.Topic], new(handle), ms)
		})
	})
	q.log("connection %d publishes %d, from %s on", client+1, n, ms[0].ID)
	if p := q.clients[client].publishers[q.entity.Topic]; p != nil && isInterruption(q.err) {
		q.checkPublisher(p, client)
	}
}

func (q *sequence) addMessages(t *topic, n int) (ms []*message) {
	for _, content := range q.messages(n) {
		content.Time = q.w.Now().Truncate(time.Millisecond)
		q.w.locked(func() { ms = append(ms, t.add(content)) })
	}
	return ms
}

// checkPublisher checks that p works again after a Publish has failed without a fault.
func (q *sequence) checkPublisher(p broker.Publisher, client int) {
	ctx, cancel := context.WithCancel(q.ctx)
	defer cancel()
	works, t := false, q.topic()
	q.w.start(func() error {
		for ok := false; !ok && sleep.For(ctx, witnessPause); {
			ok = q.w.send(ctx, p, new(handle), q.addMessages(t, 1)) == nil
			q.w.locked(func() { works = ok })
		}
		return nil
	})

	failure := q.err
	q.err = nil
	if q.waitsInVain(q.w.releaseLimit(), func() bool { return works }) {
		q.report(ruleRecovery, "publisher", false, "the publisher of connection %d doesn't work for %s, although a new connection does: %v", client+1, q.w.releaseLimit(), failure)
	}
	q.err = failure
}

// afterRecreation makes a call that needs the entity. A broker may need a moment until it finds a new
// entity, but the entity must not stay missing.
func (q *sequence) afterRecreation(c *scenario, name string, call func(context.Context) error) (err error) {
	isMissing := func() bool { return errors.Is(err, broker.ErrNotFound) || errors.Is(err, broker.ErrUnroutable) }
	found := q.eventually(func() bool {
		c.err = nil
		err = c.try(name, call)
		return !isMissing() || len(q.topics) == 1
	})
	if !found && isMissing() {
		q.report(ruleEntities, "missing", true, "an entity stays missing after Delete and a successful Ensure: %v", err)
	}
	return err
}

func (q *sequence) closePublisher(client int) {
	q.through(client, func(c *scenario) {
		if p := c.publishers[q.entity.Topic]; p != nil {
			c.must("a publisher's Close", p.Close)
			delete(c.publishers, q.entity.Topic)
			q.log("connection %d closes its publisher", client+1)
		}
	})
}

// reconnect closes a connection with its open handles, and opens another.
func (q *sequence) reconnect(client int) {
	if q.err != nil {
		return
	}
	var members []*member
	for i := range q.members {
		if q.members[i].client == client {
			members = append(members, &q.members[i])
		}
	}
	q.closeMembers(fmt.Sprint("connection ", client+1), q.clients[client].conn, members...)
	q.clients[client] = q.w.openScenario(q.ctx, q.suffix)
	q.through(client, func(*scenario) {})
}

// recreate lets one connection delete the entity, and the same or the other one ensure it again.
func (q *sequence) recreate(deleter, ensurer int) {
	if q.w.refusesRecreation.Load() {
		return
	}
	if q.expires {
		return // only the messages that stay can show a duplicate
	}
	for i := range q.members {
		q.closeMember(&q.members[i])
	}
	for client := range q.clients {
		q.closePublisher(client)
	}
	q.through(deleter, func(c *scenario) { c.deleteTopic(q.entity) })
	q.through(ensurer, q.ensureOn)
	q.log("connection %d deletes the entity with its topic, and connection %d calls Ensure", deleter+1, ensurer+1)
	if errors.Is(q.err, broker.ErrBusy) || errors.Is(q.err, broker.ErrConflict) || errors.Is(q.err, broker.ErrUnsupported) {
		q.w.refusesRecreation.Store(true)
		q.adapts = true
	}
	if q.err == nil {
		q.beginRecord(true)
	}
}
