package configfile

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strings"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/pubsub"
)

type pubsubSection struct {
	Project string
	Topics  []struct {
		At            position
		Name          string
		Other         mapping // fields of the REST resource
		Subscriptions []struct {
			At    position
			Name  string
			Other mapping
		}
	}
}

func (s *pubsubSection) configure(c *Config) error {
	c.Project, c.Options.SetupPubSub = s.Project, s.setup
	return nil
}

// fullName expands a short name to projects/PROJECT/KIND/NAME. It returns a
// name that contains a slash unchanged.
func (s *pubsubSection) fullName(kind, name string) string {
	if strings.Contains(name, "/") {
		return name
	}
	return "projects/" + cmp.Or(s.Project, localstack.Project) + "/" + kind + "/" + name
}

func (s *pubsubSection) setup(server *pubsub.Server) error {
	ctx := context.Background()
	for _, t := range s.Topics { // create all topics first, because a subscription may name a dead-letter topic
		topic := &pb.Topic{Name: s.fullName("topics", t.Name)}
		if err := mergeFields(topic, t.Other); err != nil {
			return err
		}
		if _, err := server.CreateTopic(ctx, topic); err != nil {
			return t.At.wrap("topic", t.Name, err)
		}
	}
	for _, t := range s.Topics {
		for _, declared := range t.Subscriptions {
			sub := &pb.Subscription{Name: s.fullName("subscriptions", declared.Name), Topic: s.fullName("topics", t.Name)}
			if err := mergeFields(sub, declared.Other); err != nil {
				return err
			}
			if p := sub.DeadLetterPolicy; p != nil {
				p.DeadLetterTopic = s.fullName("topics", p.DeadLetterTopic)
			}
			if _, err := server.CreateSubscription(ctx, sub); err != nil {
				return declared.At.wrap("subscription", declared.Name, err)
			}
		}
	}
	return nil
}

// protoPrefix matches the position at the start of a protojson error. That
// position refers to generated JSON, not to the user's file, so it is removed.
var protoPrefix = regexp.MustCompile(`^proto:.*?\(line \d+:\d+\): `)

func mergeFields(to proto.Message, fields mapping) error {
	return fields.decodeEach(func(text []byte) error {
		one := to.ProtoReflect().New().Interface()
		if err := protojson.Unmarshal(text, one); err != nil {
			return errors.New(protoPrefix.ReplaceAllString(err.Error(), ""))
		}
		proto.Merge(to, one)
		return nil
	})
}
