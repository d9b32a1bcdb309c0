package sqs

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/onceline/onceline/localstack/entity"
)

// defaultScope returns the server's own region and account, which also apply to
// unsigned requests.
func (s *Server) defaultScope() scope { return scope{cmp.Or(s.region, "us-east-1"), s.account} }

// QueueARN returns the ARN of a queue in the server's own region and account.
func (s *Server) QueueARN(name string) string { return s.defaultScope().arn("sqs", name) }

// CreateQueue creates a queue in the server's own region and account, as the operation
// of that name does.
func (s *Server) CreateQueue(name string, attributes, tags map[string]string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.createQueueLocked(&request{scope: s.defaultScope(), queueName: name, attributes: sortedPairs(attributes), tags: sortedPairs(tags)}); err != nil {
		return err
	}
	return nil
}

// CreateTopic creates an SNS topic in the server's own region and account.
func (s *Server) CreateTopic(name string, attributes map[string]string) error {
	return s.runSNSAction("CreateTopic", url.Values{"Name": {name}}, attributes)
}

// Subscribe subscribes a queue to an SNS topic, both given by name.
func (s *Server) Subscribe(topic, queue string, attributes map[string]string) error {
	return s.runSNSAction("Subscribe", url.Values{"TopicArn": {s.defaultScope().arn("sns", topic)}, "Protocol": {"sqs"}, "Endpoint": {s.QueueARN(queue)}}, attributes)
}

func (s *Server) runSNSAction(action string, form url.Values, attributes map[string]string) error {
	for i, a := range sortedPairs(attributes) {
		prefix := "Attributes.entry." + itoa(i+1)
		form.Set(prefix+".key", a.key)
		form.Set(prefix+".value", a.value)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := queryOperations[action](s, &request{scope: s.defaultScope(), op: action, form: form}); err != nil {
		return err
	}
	return nil
}

// Entities lists the queues and SNS topics. An entity outside the server's own
// region and account is listed under its ARN.
func (s *Server) Entities() []entity.Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []entity.Info
	for arn, q := range s.queues {
		now := s.now()
		q.applyTimeouts(now)
		q.notifyWaiters(now)
		list = append(list, entity.Info{Kind: "queue", Name: strings.TrimPrefix(arn, s.QueueARN("")), Messages: int64(q.total), InFlight: int64(q.nInFlight)})
	}
	for arn := range s.topics {
		list = append(list, entity.Info{Kind: "topic", Name: strings.TrimPrefix(arn, s.defaultScope().arn("sns", ""))})
	}
	return list
}
