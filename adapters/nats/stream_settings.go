package nats

import (
	"context"
	"errors"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/adapters/internal/mismatch"
	"github.com/onceline/onceline/broker"
)

// createReplicated creates a stream for e. If e is durable and the URL names no count, the stream
// gets as many replicas as the cluster and the account allow, up to three.
func (c *conn) createReplicated(ctx context.Context, e broker.Entity, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	if !e.Durable || cfg.Replicas > 0 {
		return c.createStream(ctx, cfg)
	}

	for cfg.Replicas = mismatch.DurableReplicas; ; cfg.Replicas-- {
		s, err := c.createStream(ctx, cfg)
		if cfg.Replicas == 1 || !mayRefuseReplicas(err) {
			return s, err
		}
	}
}

// mayRefuseReplicas reports whether a stream with fewer replicas might not get this error.
func mayRefuseReplicas(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	if !ok {
		return false
	}
	switch api.ErrorCode {
	case codeUnavailable, codeNotLeader, codeTooManyRequests, codeOverlap, codeMaxBytesRequired, jetstream.JSErrCodeStreamNameInUse:
		return false
	}
	return true
}

// warnOfMissingSettings reports the settings that an accepted stream lacks. compareStream refuses
// a stream for the others.
func (c *conn) warnOfMissingSettings(ctx context.Context, s jetstream.StreamConfig, e broker.Entity) {
	lacks := func(parameter, has string, requested any) {
		if !mismatch.IsDefault(e, parameter) {
			c.mismatches.Reportf(&c.Monitor, "nats: stream %s has %s %s, but the URL has %[2]s=%[4]v, which applies only to new streams; edit the stream, or change the URL",
				s.Name, parameter, has, requested)
		}
	}
	limit := func(value string, isSet bool) string {
		if isSet {
			return value
		}
		return "unlimited"
	}

	o, isLive := &c.opts, e.Group != broker.DeadLetterGroup
	if o.maxBytes > 0 && s.MaxBytes != o.maxBytes {
		lacks("max-bytes", limit(strconv.FormatInt(s.MaxBytes, 10), s.MaxBytes > 0), o.maxBytes)
	}
	if o.maxAge > 0 && isLive && s.MaxAge != o.maxAge {
		lacks("max-age", limit(s.MaxAge.String(), s.MaxAge > 0), o.maxAge)
	}
	if o.schedules && isLive && (!s.AllowMsgSchedules || !covered(schedulePrefix(e.Topic)+"*", s.Subjects)) {
		lacks("schedules", "off for topic "+e.Topic, true)
	}

	if e.Durable && o.replicas == 0 && s.Replicas < mismatch.DurableReplicas && s.Replicas < c.clusterSize(ctx, s.Name) {
		c.mismatches.Reportf(&c.Monitor, "nats: stream %s has replicas %d in a larger cluster, so the loss of one server can lose or stall its messages; "+
			"edit the stream, or set replicas=%[2]d in the URL to accept that", s.Name, s.Replicas)
	}
}

// clusterSize estimates the number of servers in a stream's cluster. A client learns only of the
// servers that its own cluster advertises.
func (c *conn) clusterSize(ctx context.Context, stream string) int {
	s, err := c.stream(ctx, stream)
	if err != nil {
		return 1
	}
	cluster := s.CachedInfo().Cluster
	if cluster == nil || cluster.Name == "" || cluster.Name == cluster.Leader { // a single leaf node names its cluster after itself
		return 1
	}
	return max(2, len(c.nc.Servers()))
}

// CountGroups implements entities.GroupCounter. Only interest retention discards a message that no
// consumer receives (NATS-F-42).
func (c *conn) CountGroups(ctx context.Context, e broker.Entity) (int, error) {
	ctx, done := c.whileConnected(ctx)
	defer done()

	var s jetstream.Stream
	name, err := c.streamOf(ctx, e.Topic)
	if err == nil {
		s, err = c.stream(ctx, name)
	}
	if err != nil {
		return 0, wrapError(ctx, err, "count the groups of %s", e.Topic)
	}
	if s.CachedInfo().Config.Retention != jetstream.InterestPolicy {
		return 0, broker.Errorf(broker.ErrUnsupported, nil, "count the groups of %s: its stream keeps messages without a consumer", e.Topic)
	}

	consumers, err := c.listConsumers(ctx, s)
	if err != nil {
		return 0, wrapError(ctx, err, "count the groups of %s", e.Topic)
	}
	n := 0
	for _, k := range consumers {
		if receives(k.Config, e.Topic) { // of an ordered group, only the first consumer does
			n++
		}
	}
	return n, nil
}
