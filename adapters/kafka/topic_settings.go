package kafka

import (
	"context"
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/onceline/onceline/adapters/internal/mismatch"
	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/adapters/kafka/internal/producer"
	"github.com/onceline/onceline/broker"
)

// brokerDefault selects the cluster's default number of partitions or replicas.
const brokerDefault = -1

// createTopic creates a topic for e.
func (c *conn) createTopic(ctx context.Context, e broker.Entity, topic string, partitions int, configs map[string]*string) error {
	create := func(replicas int) error {
		_, err := c.Admin.CreateTopic(ctx, int32(partitions), int16(replicas), configs, topic)
		return err
	}
	if c.opts.Replicas > 0 {
		return create(min(c.opts.Replicas, maxReplicas))
	}
	if !e.Durable {
		return create(brokerDefault)
	}

	replicas, err := c.durableReplicas(ctx, topic)
	if err != nil {
		return err
	}
	err = create(replicas)
	if replicas != brokerDefault && (errors.Is(err, kerr.InvalidReplicationFactor) || errors.Is(err, kerr.PolicyViolation)) {
		return create(brokerDefault)
	}
	return err
}

// durableReplicas returns the replication factor for a new durable topic: one replica for each
// broker, up to three, unless the cluster's default is higher.
func (c *conn) durableReplicas(ctx context.Context, topic string) (int, error) {
	m, err := c.Admin.BrokerMetadata(ctx)
	if err != nil {
		return 0, err
	}
	replicas := min(len(m.Brokers), mismatch.DurableReplicas)
	if replicas <= 1 {
		return brokerDefault, nil
	}

	byDefault := c.defaultReplicas(ctx, topic)
	if byDefault >= replicas || byDefault <= 0 && len(m.Brokers) != mismatch.DurableReplicas { // an unknown default may be higher
		return brokerDefault, nil
	}
	return replicas, nil
}

// defaultReplicas returns the cluster's default replication factor, or 0 if the credentials may
// describe the configuration of neither the topic nor a broker.
func (c *conn) defaultReplicas(ctx context.Context, topic string) int {
	trial, _ := c.Admin.ValidateCreateTopics(ctx, brokerDefault, brokerDefault, nil, topic)
	if n := trial[topic].ReplicationFactor; n > 0 {
		return int(n)
	}
	n, _ := strconv.Atoi(c.BrokerConfig(ctx, "default.replication.factor"))
	return n
}

// warnOfMissingSettings reports the settings of the URL that topic t lacks. partitions is the count
// that the entity requests in place of the URL's, or 0.
func (c *conn) warnOfMissingSettings(ctx context.Context, e broker.Entity, t client.Topic, partitions int) {
	lacks := func(parameter string, has, requested int) {
		if has < requested && !mismatch.IsDefault(e, parameter) {
			c.mismatches.Reportf(&c.Monitor, "kafka: topic %s has %s %d, but the URL has %[2]s=%[4]d, which applies only to new topics; change the topic or the URL",
				t.Name, parameter, has, requested)
		}
	}
	if partitions == 0 {
		lacks("partitions", len(t.Leaders), c.opts.Partitions)
	}
	lacks("replicas", t.Replicas, c.opts.Replicas)

	if c.opts.MaxBody > 0 && t.Name == e.Topic {
		if has, _ := c.batchLimit(ctx, t.Name); has > 0 && has < c.opts.MaxBody {
			c.mismatches.Reportf(&c.Monitor, "kafka: topic %s has %s %d, but the URL has max-body=%d; change the topic or the URL", t.Name, producer.MaxBytesConfig, has, c.opts.MaxBody)
		}
	}
	if e.Durable && c.opts.Replicas == 0 && t.Replicas < min(t.Brokers, mismatch.DurableReplicas) {
		c.mismatches.Reportf(&c.Monitor, "kafka: topic %s has replicas %d in a cluster of %d brokers, so the loss of one broker can lose or stall its messages; "+
			"reassign its partitions, or set replicas=%[2]d in the URL to accept that", t.Name, t.Replicas, t.Brokers)
	}
}
