package servicebus

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/onceline/onceline/broker"
)

// unused is what Ensure has made on this connection with duplicate detection that no
// Window asked for, and nothing was opened on: all that it may make anew without.
type unused struct {
	turn chan struct{} // held over an Ensure, so that nobody finds or opens what it is removing

	mu   sync.Mutex
	made map[string][]broker.Entity // the wishes for a queue or topic, by its name in lower case
}

func newUnused() *unused {
	return &unused{turn: make(chan struct{}, 1), made: map[string][]broker.Entity{}}
}

func (u *unused) wishes(name string) []broker.Entity {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.made[strings.ToLower(name)]
}

// begin notes a queue or topic that was just made.
func (u *unused) begin(e broker.Entity) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.made[strings.ToLower(e.Topic)] = []broker.Entity{e}
}

// add notes one more wish that was met.
func (u *unused) add(e broker.Entity) {
	u.mu.Lock()
	defer u.mu.Unlock()
	name := strings.ToLower(e.Topic)
	switch es := u.made[name]; {
	case e.Window > 0:
		delete(u.made, name)
	case es != nil && !slices.Contains(es, e):
		u.made[name] = append(es, e)
	}
}

// use notes that something is opened on these, once no Ensure is making one anew.
func (u *unused) use(ctx context.Context, names ...string) error {
	select {
	case u.turn <- struct{}{}:
		defer func() { <-u.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for _, name := range names {
		u.forget(name)
	}
	return nil
}

func (u *unused) forget(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.made, strings.ToLower(name))
}

// ensureLetters sees to it that e's dead-letter entity is there, without duplicate
// detection: a letter is forwarded under its message's ID, and a second one with that ID
// would be dropped without a word (SB-F-04).
func (c *conn) ensureLetters(ctx context.Context, e broker.Entity) error {
	fail := func(err error) error {
		return failure(ctx, err, "ensure %s: dead-letter entity %s", e.Topic, e.DeadLetter)
	}
	f, err := c.topicFacts(ctx, e.DeadLetter)
	if err != nil {
		return fail(err)
	}
	wishes := c.unused.wishes(e.DeadLetter)
	if f != nil && f.duplicates && wishes != nil {
		removed, err := c.removeEmpty(ctx, e.DeadLetter, f, wishes)
		if err != nil {
			return fail(err)
		}
		if removed {
			f = nil
		}
	}
	if f == nil || !f.duplicates {
		if f == nil && wishes == nil {
			// Its messages keep their sessions, and need no more than that.
			wishes = []broker.Entity{{Topic: e.DeadLetter, Ordered: e.Ordered}}
		}
		for _, w := range wishes { // after an error they are still noted, for the next call
			if err := c.ensureEntity(ctx, w, false); err != nil {
				return err
			}
		}
		c.unused.forget(e.DeadLetter)
		if wishes == nil {
			return nil
		}
		// Somebody else may have been faster.
		if f, err = c.topicFacts(ctx, e.DeadLetter); err != nil {
			return fail(err)
		}
	}
	if f != nil && f.duplicates {
		return broker.Errorf(broker.ErrConflict, nil, "ensure %s: dead-letter entity %s has duplicate detection, wished none, for it drops "+
			"a second letter with the same ID: name another, or delete it and ensure %[1]s first, or make it with duplicate-detection=false",
			e.Topic, e.DeadLetter)
	}
	return nil
}

// removeEmpty deletes a queue or topic if it has no message, and no subscription but
// those that were wished.
func (c *conn) removeEmpty(ctx context.Context, name string, f *facts, wishes []broker.Entity) (removed bool, err error) {
	if f.metadata != metadata {
		return false, nil
	}
	if f.queue {
		q, err := c.admin.GetQueueRuntimeProperties(ctx, name, nil)
		if err != nil || q == nil || q.TotalMessageCount > 0 {
			return false, err
		}
		_, err = c.admin.DeleteQueue(ctx, name, nil)
		return err == nil, err
	}
	t, err := c.admin.GetTopicRuntimeProperties(ctx, name, nil)
	if err != nil || t == nil || t.ScheduledMessageCount > 0 {
		return false, err
	}
	ours := map[string]bool{}
	for _, w := range wishes {
		s, _ := checkEntity(w) // it has passed before
		if s.topic == "" {
			continue
		}
		sub, err := c.admin.GetSubscriptionRuntimeProperties(ctx, name, s.subscription, nil)
		if err != nil || sub == nil || sub.TotalMessageCount > 0 {
			return false, err
		}
		ours[strings.ToLower(s.subscription)] = true
	}
	if len(ours) != int(t.SubscriptionCount) {
		return false, nil
	}
	_, err = c.admin.DeleteTopic(ctx, name, nil)
	return err == nil, err
}
