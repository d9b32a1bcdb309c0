package admin

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/adapters/kafka/internal/entity"
	"github.com/onceline/onceline/adapters/kafka/internal/wire"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/messaging/hooks"
)

// Ensure implements broker.Admin. It looks up an entity before creating it, so an existing
// entity needs no more permissions than publishing or receiving does.
func Ensure(ctx context.Context, ec *entity.Conn, s *State, e broker.Entity) error {
	c := &conn{ec, s}
	if err := c.checkEntity(e); err != nil {
		return err
	}
	_, group, _ := strings.Cut(e.Subscription, "/")
	if group != "" {
		if err := c.checkGroupType(ctx, e, group); err != nil {
			return err
		}
	}
	if err := c.ensureTopic(ctx, e); err != nil {
		return err
	}
	if e.Parallel {
		c.producers.Spread(e.Topic)
	}

	var err error
	if e.DeadLetter != "" {
		err = c.ensureDeadLetterTopic(ctx, e)
	} else if e.Subscription != "" {
		err = c.ensureDeadLetterTopicOfURL(ctx, e)
	}
	if err != nil || e.Subscription == "" || !c.Settings.Share {
		return err
	}
	c.EndLookups()
	return ensureShareGroup(ctx, c.Cluster, group, e, c.Settings.For(e).Latest)
}

// checkEntity rejects settings that Kafka doesn't support, before anything is created.
func (c *conn) checkEntity(e broker.Entity) error {
	unsupported := func(why string) error {
		return broker.Errorf(broker.ErrUnsupported, nil, "ensure %s: %s", e.Topic, why)
	}
	unsupportedWithAnyDefaults := func(why string) error { return hooks.Final(unsupported(why)) }
	if err := wire.CheckTopic(e.Topic); err != nil {
		return err
	}
	if e.DeadLetter != "" {
		if err := wire.CheckTopic(e.DeadLetter); err != nil {
			return err
		}
		if e.DeadLetter == e.Topic {
			return broker.Errorf(broker.ErrInvalid, nil, "ensure %s: a topic can't be its own dead-letter topic", e.Topic)
		}
	}
	if e.Subscription != "" {
		topic, _, err := wire.SplitSubscription(e.Subscription)
		if err != nil {
			return err
		}
		if topic != e.Topic {
			return broker.Errorf(broker.ErrInvalid, nil, "ensure %s: subscription %q belongs to another topic", e.Topic, e.Subscription)
		}
	}
	switch {
	case e.Window > 0:
		return unsupportedWithAnyDefaults("Window is set, but Kafka doesn't deduplicate by ID (KAF-F-01); deduplicate in the consumer")
	case e.MaxDeliveries > 0 && c.Settings.For(e).DeadLetter == "":
		return unsupported(client.NeedsDeadLetter)
	case e.Lease > 0 && !c.Settings.Share:
		return unsupportedWithAnyDefaults("Lease is set, but a consumer group has no leases; use mode=share, or session= to limit how long a dead member keeps its partitions")
	case e.Lease%time.Millisecond != 0:
		return unsupportedWithAnyDefaults("Lease must be whole milliseconds")
	case e.Ordered && c.Settings.Share:
		return unsupportedWithAnyDefaults("Ordered is set, but a share group keeps no order (KAF-F-51); use a consumer group")
	case e.MaxDeliveries > wire.MaxShareDeliveries && c.Settings.Share:
		return unsupported("MaxDeliveries is too high: a share group delivers at most 25 times (KAF-F-42)")
	case e.MaxBody > wire.MaxBatch-wire.BatchOverhead:
		return unsupportedWithAnyDefaults("MaxBody is too high: a batch can't exceed 1 GiB")
	}
	return nil
}

// ensureTopic creates e's topic, or checks that it has at least e's partitions and size limit.
func (c *conn) ensureTopic(ctx context.Context, e broker.Entity) error {
	need := 0
	if e.MaxBody > 0 {
		need = e.MaxBody + wire.BatchOverhead
	}
	t, created, err := c.findOrCreate(ctx, e, e.Topic, e.Partitions, need)
	if created || err != nil {
		return err
	}
	c.warnOfSerialTopic(e, t)
	if len(t.Leaders) < e.Partitions {
		return broker.Errorf(broker.ErrConflict, nil, "ensure %s: the topic has %d partitions, but the entity requests %d", e.Topic, len(t.Leaders), e.Partitions)
	}
	if need == 0 {
		return nil
	}
	has, err := c.GetBatchLimit(ctx, e.Topic)
	if has > 0 && has < need {
		return broker.Errorf(broker.ErrConflict, nil, "ensure %s: %s is %d, but a MaxBody of %d needs %d", e.Topic, wire.MaxBytesConfig, has, e.MaxBody, need)
	}
	return err
}

// findOrCreate returns a topic of e once clients can use it, and creates the topic if it is
// missing. If partitions or batchMax is zero, the default applies.
func (c *conn) findOrCreate(ctx context.Context, e broker.Entity, topic string, partitions, batchMax int) (t client.Topic, created bool, err error) {
	isWeakened := false
	switch t, err = c.GetTopic(ctx, topic); {
	case errors.Is(err, broker.ErrNotFound):
		c.EndLookups()
		isWeakened, err = c.createTopic(ctx, e, topic, partitions, batchMax)
		created = err == nil
		if !created && !errors.Is(err, kerr.TopicAlreadyExists) {
			return t, false, wire.Wrap(err, "ensure %s: create the topic", topic)
		}
	case err != nil:
		return t, false, err
	}
	isNew := len(t.Leaders) == 0 // another client may have created it
	if isNew {
		c.EndLookups()
		if t, err = c.AwaitLeaders(ctx, topic); err != nil {
			return t, created, err
		}
	}
	if err := c.AwaitBrokers(ctx, topic); err != nil {
		return t, created, err
	}
	if isNew {
		if err := c.AwaitPartitions(ctx, t); err != nil {
			return t, created, err
		}
	}
	if err := c.warnOfMissingSettings(ctx, e, t, partitions); err != nil {
		return t, created, err
	}
	return t, created, c.reportRisks(ctx, e, t, created, isWeakened)
}
