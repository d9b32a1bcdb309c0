package configfile

import (
	"cmp"
	"context"
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/kafka"
)

type kafkaSection struct {
	At             position
	User, Password string
	Configs        mapping
	Topics         []struct {
		At         position
		Name       string
		Partitions *int16
		Configs    mapping
	}
	Groups []struct {
		Name    string
		Configs mapping
	}
}

var kafkaTopicName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

func (s *kafkaSection) configure(c *Config) error {
	if (s.User == "") != (s.Password == "") {
		return s.At.errorf("kafka needs both a user and a password, or neither")
	}
	if s.User != "" {
		c.recordLogin(localstack.KafkaName, s.User, s.Password)
	}
	c.Options.Kafka = []kafka.Option{kafka.User(s.User, s.Password), kafka.Configs(s.Configs.stringValues())}
	for _, g := range s.Groups {
		c.Options.Kafka = append(c.Options.Kafka, kafka.GroupConfigs(g.Name, g.Configs.stringValues()))
	}
	for _, t := range s.Topics {
		if !kafkaTopicName.MatchString(t.Name) {
			return t.At.errorf("topic %q: a name has up to 249 letters, digits, dots, hyphens and underscores", t.Name)
		}
		if t.Partitions != nil && *t.Partitions < 1 {
			return t.At.errorf("topic %q: partitions must be at least 1", t.Name)
		}
	}
	if len(s.Topics) > 0 {
		c.Options.Kafka = append(c.Options.Kafka, kafka.Setup(s.setup))
	}
	return nil
}

func (s *kafkaSection) setup(ctx context.Context, cl *kgo.Client) error {
	for _, t := range s.Topics {
		topic := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: int32(*cmp.Or(t.Partitions, new(int16(1)))), ReplicationFactor: -1}
		for name, value := range t.Configs.stringValues() {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = append(req.Topics, topic)
		resp, err := req.RequestWith(ctx, cl)
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		if err != nil {
			return t.At.wrap("topic", t.Name, err)
		}
	}
	return nil
}
