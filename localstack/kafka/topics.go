package kafka

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var legalTopicName = regexp.MustCompile(`^[a-zA-Z0-9._-]+$`)

func checkTopicName(name string) error {
	if len(name) > 249 || !legalTopicName.MatchString(name) || name == "." || name == ".." {
		return fmt.Errorf("invalid topic name %q: use 1 to 249 ASCII letters, digits, '.', '_' and '-'", name)
	}
	return nil
}

// refusal is the reason why Kafka refuses one topic of a request.
type refusal struct {
	code  *kerr.Error
	cause error
}

// setErrorMessage sets *message to the refusal's cause, if code is the
// refusal's error code.
func (r refusal) setErrorMessage(code int16, message **string) {
	if r.code != nil && r.code.Code == code {
		*message = kmsg.StringPtr(r.cause.Error())
	}
}

// invalidTopics returns the invalid topics of a request by name. kfake accepts
// any name and any config.
func invalidTopics(req kmsg.Request) map[string]refusal {
	found := map[string]refusal{}
	note := func(topic string, code *kerr.Error, cause error) {
		if _, seen := found[topic]; cause != nil && !seen {
			found[topic] = refusal{code, cause}
		}
	}
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest:
		for _, t := range req.Topics {
			note(t.Topic, kerr.InvalidTopicException, checkTopicName(t.Topic))
			for _, c := range t.Configs {
				note(t.Topic, kerr.InvalidConfig, checkTopicConfig(c.Name, c.Value))
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, r := range req.Resources {
			for _, c := range r.Configs {
				if r.ResourceType == kmsg.ConfigResourceTypeTopic && c.Op != kmsg.IncrementalAlterConfigOpDelete {
					note(r.ResourceName, kerr.InvalidConfig, checkTopicConfig(c.Name, c.Value))
				}
			}
		}
	}
	return found
}

// refuseOnce makes the cluster fail the part of req that f selects, and handle the rest.
func refuseOnce(cluster *kfake.Cluster, req kmsg.Request, f kfake.Fault) {
	f.Keys = []kmsg.Key{kmsg.Key(req.Key())}
	f.When = func(r kmsg.Request) bool { return r == req }
	cluster.Fault(f)
}

// validateTopics makes the cluster refuse invalid topic names and configs.
func validateTopics(cluster *kfake.Cluster) {
	cluster.ControlKey(int16(kmsg.CreateTopics), func(req kmsg.Request) (kmsg.Response, error, bool) {
		for topic, r := range invalidTopics(req) {
			refuseOnce(cluster, req, kfake.Fault{Topic: topic, Err: r.code})
		}
		return nil, nil, false
	})
	cluster.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		for topic, r := range invalidTopics(req) {
			refuseOnce(cluster, req, kfake.Fault{Resource: topic, Err: r.code})
		}
		return nil, nil, false
	})
}

// autoCreateTopics creates the missing topics of a Metadata request that allows it
// (KAF-F-121). kfake's own option doesn't validate names, ignores DenyAdmin, and doesn't
// write the topic to disk, so Kill would lose it.
func (b *backend) autoCreateTopics(cluster *kfake.Cluster) {
	if !strings.EqualFold(autoCreate.valueIn(b.config.Configs), "true") {
		return
	}
	cluster.ControlKey(int16(kmsg.Metadata), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		req := kreq.(*kmsg.MetadataRequest)
		if !req.AllowAutoTopicCreation && req.Version >= 4 { // versions before 4 have no such flag, and always allow it
			return nil, nil, false
		}
		for _, t := range req.Topics {
			if t.Topic == nil || *t.Topic == "" || cluster.TopicInfo(*t.Topic) != nil {
				continue
			}
			if b.denyAdmin.Load() {
				refuseOnce(cluster, req, kfake.Fault{Topic: *t.Topic, Err: kerr.TopicAuthorizationFailed})
			} else if checkTopicName(*t.Topic) != nil || cluster.CreateTopic(*t.Topic, -1, nil) != nil { // CreateTopic fails if names collide, such as a.b and a_b
				refuseOnce(cluster, req, kfake.Fault{Topic: *t.Topic, Err: kerr.InvalidTopicException})
			}
		}
		return nil, nil, false
	})
}

// defaultPartitions returns num.partitions, or 0 if that is not a number.
func defaultPartitions(configs map[string]string) int {
	n, _ := strconv.Atoi(numPartitions.valueIn(configs))
	return n
}
