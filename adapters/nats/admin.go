package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/sleep"
)

// Ensure writes these keys into the metadata of streams and consumers. They
// mark an entity as created by Ensure, so that Delete may remove it. They also
// store settings that receivers need and that the server has no field for.
const (
	metaTopic         = "onceline-topic"
	metaMaxDeliveries = "onceline-max-deliveries"
	metaDeadLetter    = "onceline-dead-letter"
	metaPartitions    = "onceline-partitions" // on a stream, and on the first consumer of an ordered subscription
	metaRetains       = "onceline-retains"    // on a dead-letter stream that has limits in place of interest retention
)

// Ensure creates the stream, the dead-letter stream and the consumer, in this order. It is
// safe to retry after an error. It repeats a request that gets no response, as during an
// election (NATS-F-44). The server accepts a repeated create with the same settings.
func (c *conn) Ensure(ctx context.Context, e broker.Entity) error {
	err := checkEntity(e)
	stream, consumer := "", ""
	if err == nil && e.Group == "" && e.Subscription != "" {
		stream, consumer, err = splitSubscription(e.Subscription)
	}
	if err != nil {
		return err
	}
	ctx, done := c.whileConnected(ctx)
	defer done()
	s, err := c.ensureStream(ctx, e, stream)
	if err != nil {
		return err
	}
	if e.DeadLetter != "" {
		letters := e.DeadLetters()
		letters.FanOut = excludesSubtopics(e)
		dead, err := c.ensureStream(ctx, letters, "")
		if err == nil && dead.Name == s.Name {
			err = c.checkSharedStream(ctx, e, s.Name)
		}
		if err != nil {
			return err
		}
	}
	if e.Group != "" {
		if consumer, err = c.groupConsumer(ctx, s.Name, e); err != nil {
			return wrapError(ctx, err, "ensure group %s of %s", e.Group, e.Topic)
		}
	}
	if consumer == "" {
		return nil
	}
	return c.ensureSubscription(ctx, e, s, consumer)
}

// excludesSubtopics reports whether e covers only the subject e.Topic. That is
// so if e is a fan-out entity, or if one of its topic and its dead-letter topic
// is below the other. Any other entity also covers the subjects below its
// topic.
func excludesSubtopics(e broker.Entity) bool { return e.FanOut || nested(e.Topic, e.DeadLetter) }

func subjectsOf(e broker.Entity) []string {
	if excludesSubtopics(e) {
		return []string{e.Topic}
	}
	return []string{e.Topic, e.Topic + ".>"}
}

// checkSharedStream returns an error if a consumer of e.Topic in the stream would receive
// the dead letters of e as new messages.
func (c *conn) checkSharedStream(ctx context.Context, e broker.Entity, stream string) error {
	s, err := c.stream(ctx, stream)
	if err != nil {
		return wrapError(ctx, err, "ensure %s: stream %s", e.Topic, stream)
	}
	consumers, err := c.listConsumers(ctx, s)
	name := ""
	for _, k := range consumers {
		if k.Config.Metadata[metaTopic] == e.Topic && receives(k.Config, e.DeadLetter) {
			name = k.Name
		}
	}
	switch {
	case name != "":
		return broker.Errorf(broker.ErrConflict, nil, "ensure %s: consumer %s/%s would receive the dead letters; choose a dead-letter topic that is not below %s", e.Topic, stream, name, e.Topic)
	case err != nil && !c.lookupDenied(err):
		return wrapError(ctx, err, "ensure %s: list the consumers of %s", e.Topic, stream)
	}
	return nil
}

func checkEntity(e broker.Entity) error {
	if err := checkTopic(e.Topic); err != nil {
		return err
	}
	if e.Partitions > maxPartitions {
		return broker.Errorf(broker.ErrUnsupported, nil, "ensure %s: %d partitions exceed the limit of %d", e.Topic, e.Partitions, maxPartitions)
	}
	if e.DeadLetter != "" {
		if err := checkTopic(e.DeadLetter); err != nil {
			return err
		}
		if e.DeadLetter == e.Topic {
			return broker.Errorf(broker.ErrInvalid, nil, "ensure %s: a topic can't be its own dead-letter topic", e.Topic)
		}
	}
	if e.Subscription == "" && (e.Lease > 0 || e.MaxDeliveries > 0) {
		return broker.Errorf(broker.ErrInvalid, nil, "ensure %s: Lease and MaxDeliveries apply to a subscription; set Group or Subscription", e.Topic)
	}
	return nil
}

// ensureStream returns the stream that captures e.Topic, and creates it if it is missing.
// name is the STREAM part of a native subscription name, or empty.
func (c *conn) ensureStream(ctx context.Context, e broker.Entity, name string) (none jetstream.StreamConfig, _ error) {
	if room := int(c.nc.MaxPayload()) - headerRoom - deadLetterRoom; e.MaxBody > room {
		return none, broker.Errorf(broker.ErrUnsupported, nil,
			"ensure %s: MaxBody is %d, but the server's max_payload leaves only %d bytes for a body", e.Topic, e.MaxBody, room)
	}
	for try := 0; ; try++ {
		has, err := c.streamConfigOf(ctx, e.Topic)
		switch {
		case err == nil && name != "" && has.Name != name:
			return none, broker.Errorf(broker.ErrConflict, nil,
				"ensure %s: the topic is in stream %s, but the subscription names stream %s; Entity.Group works with any stream", e.Topic, has.Name, name)
		case err == nil:
			return has, c.checkStream(ctx, has, e, broker.ErrConflict)
		case !errors.Is(err, jetstream.ErrStreamNotFound):
			return none, wrapError(ctx, err, "ensure %s: look up its stream", e.Topic)
		}
		want := c.streamConfig(e, cmp.Or(name, streamName(e.Topic)))
		s, err := request(ctx, c, c.api+"STREAM.CREATE."+want.Name, func(ctx context.Context) (jetstream.Stream, error) {
			return c.createReplicated(ctx, e, want)
		})
		switch {
		case err == nil:
			return s.CachedInfo().Config, c.checkStream(ctx, s.CachedInfo().Config, e, broker.ErrUnsupported)
		case hasCode(err, codeMaxBytesRequired):
			return none, wrapError(ctx, err, "ensure %s: create stream %s: set max-bytes in the URL; with retention=interest, a full stream then refuses new messages instead of removing unread ones", e.Topic, want.Name)
		case try > 0 || !errors.Is(kindOf(err), broker.ErrConflict):
			return none, wrapError(ctx, err, "ensure %s: create stream %s", e.Topic, want.Name)
		case hasCode(err, codeOverlap):
			e.FanOut = true // leave the subjects below the topic to the stream that has them
		}
		// Another client has just created the stream, or its name is taken.
		if has, look := c.lookUpStream(ctx, want.Name); look == nil && !covered(e.Topic, has.Subjects) {
			return none, broker.Errorf(broker.ErrConflict, err,
				"ensure %s: stream %s has subjects %v, not the requested %v", e.Topic, want.Name, has.Subjects, want.Subjects)
		}
	}
}

func (c *conn) streamConfig(e broker.Entity, name string) jetstream.StreamConfig {
	o := &c.opts
	cfg := jetstream.StreamConfig{Name: name, Subjects: subjectsOf(e), Storage: jetstream.FileStorage,
		Duplicates: e.Window, MaxMsgSize: maxMsgSize(e.MaxBody), MaxBytes: o.maxBytes, Replicas: o.replicas,
		AllowAtomicPublish: o.batches, Metadata: map[string]string{metaTopic: e.Topic}}
	addPartitions(&cfg, e)
	if o.storage != nil {
		cfg.Storage = *o.storage
	}
	if o.retention != nil {
		cfg.Retention = *o.retention
	}
	dead := e.Group == broker.DeadLetterGroup
	if o.maxBytes > 0 && (dead || cfg.Retention != jetstream.LimitsPolicy) {
		cfg.Discard = jetstream.DiscardNew // discarding the oldest message would lose an unhandled one
	}
	switch {
	case !dead:
		cfg.MaxAge = o.maxAge
		if o.schedules {
			allowSchedules(&cfg, e.Topic)
		}
	case cfg.Retention == jetstream.InterestPolicy: // would discard dead letters while the stream has no consumer (NATS-F-42)
		cfg.Retention, cfg.Metadata[metaRetains] = jetstream.LimitsPolicy, "true"
	}
	return cfg
}

// maxMsgSize returns the stream's MaxMsgSize for an Entity.MaxBody, which adds
// room for headers. It returns 0, for no limit, if maxBody is not set.
func maxMsgSize(maxBody int) int32 {
	if maxBody <= 0 {
		return 0
	}
	return int32(min(int64(maxBody)+headerRoom, math.MaxInt32))
}

// checkStream is compareStream, and also warns about the settings that don't fail Ensure.
func (c *conn) checkStream(ctx context.Context, cfg jetstream.StreamConfig, e broker.Entity, kind error) error {
	if err := c.compareStream(cfg, e, kind); err != nil {
		return err
	}
	c.warnOfMissingSettings(ctx, cfg, e)
	return nil
}

// compareStream returns an error if a stream contradicts the requested settings. kind is the
// error to wrap: ErrConflict for an existing stream, ErrUnsupported for a new stream.
func (c *conn) compareStream(cfg jetstream.StreamConfig, e broker.Entity, kind error) error {
	differs := func(what string, has, requested any) error {
		return broker.Errorf(kind, nil, "ensure %s: stream %s has %s %v, not the requested %v", e.Topic, cfg.Name, what, has, requested)
	}
	o := &c.opts
	switch {
	case e.Window > 0 && cfg.Duplicates != e.Window:
		return differs("window", cfg.Duplicates, e.Window)
	case e.MaxBody > 0 && int64(cfg.MaxMsgSize) != int64(e.MaxBody)+headerRoom:
		return differs(fmt.Sprintf("a message size limit (body plus %d bytes for headers) of", headerRoom), cfg.MaxMsgSize, e.MaxBody+headerRoom)
	case e.Partitions > 0 && topicPartitions(cfg, e.Topic) != e.Partitions:
		return differs("a partition count of", topicPartitions(cfg, e.Topic), e.Partitions)
	case o.replicas > 0 && cfg.Replicas != o.replicas:
		return differs("replicas", cfg.Replicas, o.replicas)
	case o.storage != nil && cfg.Storage != *o.storage:
		return differs("storage", cfg.Storage, *o.storage)
	case o.retention != nil && cfg.Retention != *o.retention && cfg.Metadata[metaRetains] == "":
		return differs("retention", cfg.Retention, *o.retention)
	case o.batches && !cfg.AllowAtomicPublish:
		return differs("allow_atomic", false, true)
	}
	return nil
}

// peersWait is how long createStream retries while the cluster has no peers for a new
// stream, which happens just after the cluster starts (NATS-F-45).
const peersWait = 3 * time.Second

func (c *conn) createStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	for began := time.Now(); ; {
		s, err := retryLookup(ctx, func(ctx context.Context) (jetstream.Stream, error) { return c.js.CreateStream(ctx, cfg) })
		if !hasCode(err, codeNoPeers) || time.Since(began) >= peersWait || !sleep.For(ctx, 100*time.Millisecond) {
			return s, err
		}
	}
}

// defaultAckPending is the MaxAckPending of a new consumer. All its receivers share the
// limit, and the server's default of 1,000 is less than the prefetch limit of one Consume.
const defaultAckPending = 20_000

// maxConcurrentEnsures bounds the consumers that one Ensure looks up or creates at a time.
const maxConcurrentEnsures = 16

// ensureSubscription creates the subscription's consumer and the consumers of its other
// partitions. If that exceeds the stream's consumer limit, it deletes the consumers that it
// created.
func (c *conn) ensureSubscription(ctx context.Context, e broker.Entity, s jetstream.StreamConfig, name string) error {
	first, isNew, err := c.ensureConsumer(ctx, e, s, c.consumerConfig(e, s, name))
	created := make([]bool, partitionCount(first.Metadata))
	created[0] = isNew
	if err == nil {
		err = eachConcurrently(1, len(created), func(i int) (err error) {
			want := first
			want.Name, want.Durable = "", partitionConsumer(name, i)
			want.FilterSubject, want.FilterSubjects = "", []string{partitionPrefix(e.Topic) + strconv.Itoa(i)}
			want.Metadata = maps.Clone(first.Metadata)
			delete(want.Metadata, metaPartitions)
			_, created[i], err = c.ensureConsumer(ctx, e, s, want)
			return err
		})
	}
	if !hasCode(err, jetstream.JSErrCodeMaximumConsumersLimit) {
		return err
	}
	if undo := c.deleteConsumers(ctx, s.Name, name, created); undo != nil {
		return errors.Join(err, wrapError(ctx, undo, "delete the incomplete subscription %s", e.Subscription))
	}
	return err
}

// eachConcurrently calls f for the numbers from first up to, but not including, end. After an
// error it starts no further call.
func eachConcurrently(first, end int, f func(i int) error) error {
	calls, failed := errgroup.WithContext(context.Background())
	calls.SetLimit(maxConcurrentEnsures)
	for i := first; i < end && failed.Err() == nil; i++ {
		calls.Go(func() error { return f(i) })
	}
	return calls.Wait()
}

// ensureConsumer returns the settings of the consumer, and creates the consumer if it is
// missing.
func (c *conn) ensureConsumer(ctx context.Context, e broker.Entity, s jetstream.StreamConfig, want jetstream.ConsumerConfig) (none jetstream.ConsumerConfig, created bool, _ error) {
	cfg, name := want, want.Durable
	cfg.MaxAckPending = cmp.Or(want.MaxAckPending, defaultAckPending)
	for try := 0; ; try++ {
		has, err := c.lookUpConsumer(ctx, s.Name, name)
		if err == nil {
			return has, false, compareConsumer(e, has, want, broker.ErrConflict)
		}
		if errors.Is(err, jetstream.ErrNotPullConsumer) {
			return none, false, broker.Errorf(broker.ErrConflict, err, "ensure %s: the existing consumer is a push consumer, and the adapter needs a pull consumer", e.Subscription)
		}
		if !errors.Is(err, jetstream.ErrConsumerNotFound) {
			return none, false, wrapError(ctx, err, "ensure %s", e.Subscription)
		}
		k, err := queryAPI(ctx, c, "CONSUMER.CREATE."+s.Name+"."+name, func(ctx context.Context) (jetstream.Consumer, error) {
			k, err := c.js.CreateConsumer(ctx, s.Name, cfg)
			if want.MaxAckPending == 0 && hasCode(err, codeAckPendingExceeded) {
				return c.js.CreateConsumer(ctx, s.Name, want) // the server chooses within its limit
			}
			return k, err
		})
		if err == nil {
			return k.CachedInfo().Config, true, compareConsumer(e, k.CachedInfo().Config, want, broker.ErrUnsupported)
		}
		if e.Group != "" && (hasCode(err, codeFilterNotUnique) || hasCode(err, codeFiltersNotUnique)) {
			return none, false, broker.Errorf(broker.ErrUnsupported, err, "ensure group %s of %s: a work-queue stream allows one group; use limits or interest retention", e.Group, e.Topic)
		}
		if hasCode(err, jetstream.JSErrCodeMaximumConsumersLimit) {
			return none, false, broker.Errorf(broker.ErrRefused, err, "ensure %s: stream %s has too many consumers, and an ordered group needs one per partition; "+
				"delete unused groups, or raise max_consumers of the stream or account (NATS-F-602)", e.Subscription, s.Name)
		}
		if try > 0 || !hasCode(err, jetstream.JSErrCodeConsumerExists) {
			return none, false, wrapError(ctx, err, "ensure %s: create the consumer", e.Subscription)
		}
	}
}

func (c *conn) consumerConfig(e broker.Entity, s jetstream.StreamConfig, name string) jetstream.ConsumerConfig {
	cfg := jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy, AckWait: e.Lease,
		MaxAckPending: c.opts.maxAckPending, Metadata: map[string]string{metaTopic: e.Topic}}
	if e.Ordered {
		// The server keeps the order across redeliveries only with one delivery in flight
		// (NATS-F-30).
		cfg.MaxAckPending = 1
	}
	for _, subject := range subjectsOf(e) {
		if covered(subject, s.Subjects) {
			cfg.FilterSubjects = append(cfg.FilterSubjects, subject)
		}
	}
	if n := topicPartitions(s, e.Topic); n > 1 && e.Ordered {
		cfg.FilterSubjects = append(cfg.FilterSubjects, partitionPrefix(e.Topic)+"0")
		cfg.Metadata[metaPartitions] = strconv.Itoa(n)
	} else if n > 1 {
		cfg.FilterSubjects = append(cfg.FilterSubjects, partitionPrefix(e.Topic)+"*")
	}
	if e.DeadLetter != "" {
		cfg.Metadata[metaDeadLetter] = e.DeadLetter
		if e.MaxDeliveries > 0 {
			cfg.Metadata[metaMaxDeliveries] = strconv.Itoa(e.MaxDeliveries)
		}
		cfg.MaxDeliver = -1 // the server's own limit silently stops delivering the message (NATS-F-24)
	} else {
		cfg.MaxDeliver = e.MaxDeliveries
	}
	return cfg
}

// compareConsumer returns an error that wraps kind if a consumer contradicts
// the settings that e requests.
//
// The dead-letter topic and the delivery limit are stored in the consumer's
// metadata. If Ensure didn't create the consumer, their absence is not a
// contradiction, because receivers then take them from the Entity that the
// caller passes.
func compareConsumer(e broker.Entity, has, want jetstream.ConsumerConfig, kind error) error {
	differs := func(what string, has, requested any) error {
		return broker.Errorf(kind, nil, "ensure %s: the consumer has %s %v, not the requested %v", e.Subscription, what, has, requested)
	}
	own := has.Metadata[metaTopic] != ""
	switch {
	case has.AckPolicy != want.AckPolicy:
		return differs("ack policy", has.AckPolicy, want.AckPolicy)
	case !serves(has, e.Topic), missesPartitions(has, want):
		return differs("subjects", cmp.Or(has.FilterSubject, strings.Join(has.FilterSubjects, " ")), e.Topic)
	case want.AckWait > 0 && has.AckWait != want.AckWait:
		return differs("lease", has.AckWait, want.AckWait)
	case want.MaxAckPending > 0 && has.MaxAckPending != want.MaxAckPending:
		return differs("max_ack_pending", has.MaxAckPending, want.MaxAckPending)
	case want.MaxDeliver > 0 && has.MaxDeliver != want.MaxDeliver, has.MaxDeliver > 0 && has.MaxDeliver < e.MaxDeliveries:
		return differs("a delivery limit of", has.MaxDeliver, e.MaxDeliveries)
	}
	for _, key := range []string{metaDeadLetter, metaMaxDeliveries} {
		if requested := want.Metadata[key]; requested != "" && has.Metadata[key] != requested && (own || has.Metadata[key] != "") {
			return differs(key, strconv.Quote(has.Metadata[key]), strconv.Quote(requested))
		}
	}
	return nil
}

// Delete removes the consumer, the stream and the dead-letter stream, each only if Ensure
// created it. Any other stream may capture more subjects or belong to another client. If e
// is a group, Delete removes only the consumer.
func (c *conn) Delete(ctx context.Context, e broker.Entity) error {
	if err := checkEntity(e); err != nil {
		return err
	}
	ctx, done := c.whileConnected(ctx)
	defer done()
	if e.Subscription != "" {
		stream, consumer, err := splitSubscription(e.Subscription)
		if err != nil {
			return err
		}
		var k jetstream.ConsumerConfig
		if e.Group != "" {
			stream, consumer, err = c.locateGroup(ctx, e)
		}
		if err == nil {
			k, err = c.lookUpConsumer(ctx, stream, consumer)
		}
		if err == nil && k.Metadata[metaTopic] == e.Topic {
			err = c.deleteConsumers(ctx, stream, consumer, slices.Repeat([]bool{true}, partitionCount(k.Metadata)))
		}
		if err != nil && !errors.Is(kindOf(err), broker.ErrNotFound) {
			return wrapError(ctx, err, "delete %s", e.Subscription)
		}
	}
	if e.Group != "" {
		return nil
	}
	for _, topic := range []string{e.Topic, e.DeadLetter} {
		if topic == "" {
			continue
		}
		if err := c.deleteStream(ctx, topic); err != nil && !errors.Is(kindOf(err), broker.ErrNotFound) {
			return wrapError(ctx, err, "delete %s", topic)
		}
	}
	return nil
}

// deleteConsumers deletes the consumers of a subscription's selected
// partitions. It deletes the consumer of partition 0 last, because a retry
// needs the partition count in that consumer's metadata.
func (c *conn) deleteConsumers(ctx context.Context, stream, name string, selected []bool) error {
	remove := func(i int) error {
		if !selected[i] {
			return nil
		}
		consumer := partitionConsumer(name, i)
		_, err := queryAPI(ctx, c, "CONSUMER.DELETE."+stream+"."+consumer, func(ctx context.Context) (any, error) {
			return nil, c.js.DeleteConsumer(ctx, stream, consumer)
		})
		if err != nil && errors.Is(kindOf(err), broker.ErrNotFound) {
			return nil
		}
		return err
	}
	if err := eachConcurrently(1, len(selected), remove); err != nil {
		return err
	}
	return remove(0)
}

func (c *conn) deleteStream(ctx context.Context, topic string) error {
	s, err := c.streamConfigOf(ctx, topic)
	if err != nil || s.Metadata[metaTopic] != topic {
		return err
	}
	name := s.Name
	_, err = queryAPI(ctx, c, "STREAM.DELETE."+name, func(ctx context.Context) (any, error) { return nil, c.js.DeleteStream(ctx, name) })
	return err
}
