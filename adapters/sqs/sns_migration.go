package sqs

import (
	"context"
	"path"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/onceline/onceline/broker"
)

// A topic has different queues with and without fanout=sns, so programs that disagree on that
// parameter don't get each other's messages. The checks in this file warn of that. They are
// skipped if a lookup fails, so Ensure needs no permission for them.

// otherQueueTimeout bounds the lookups of one check.
const otherQueueTimeout = 5 * time.Second

// warnOfPlainQueue warns if the SNS topic of e also has a queue for programs without fanout=sns. It
// checks each topic once.
func (c *conn) warnOfPlainQueue(ctx context.Context, e broker.Entity) {
	r, err := c.queueRef(e.Topic)
	if err != nil || e.Group == broker.DeadLetterGroup {
		return
	}
	if _, checked := c.checkedTopics.LoadOrStore(e.Topic, nil); checked {
		return
	}

	if q := c.findEnsuredQueue(ctx, r, e.Topic); q != nil && !q.policyNamesSNS() {
		c.mismatches.Reportf(&c.Monitor, "sqs: topic %s is an SNS topic, but programs without fanout=sns use the queue %s, whose messages its groups don't get; "+
			"add fanout=sns to the URL of every publisher, drain that queue with the old URL, and delete it", e.Topic, q.Name)
	}
}

// warnOfFanOutQueue warns if the topic of w, a new queue without SNS, already has a queue behind SNS.
func (c *conn) warnOfFanOutQueue(ctx context.Context, w queueSpec) {
	if c.topics != nil || w.group == "" && !w.fanOut {
		return
	}
	topic, err := c.parse("sns", w.topic, maxTopicName)
	if err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, otherQueueTimeout)
	defer cancel()
	for _, r := range c.groupQueues(ctx, topic, w.group) {
		if q := c.findEnsuredQueue(ctx, r, w.topic); q != nil && q.policyNamesSNS() {
			c.mismatches.Reportf(&c.Monitor, "sqs: created the queue %s for topic %s, but programs with fanout=sns use the queue %s, and the two share no messages; "+
				"add fanout=sns to the URL, and drain and delete the new queue", w, w.topic, q.Name)
			return
		}
	}
}

// groupQueues returns the queue that a group has with fanout=sns. Without a group, it lists the first
// queues whose names fit a group of the topic.
func (c *conn) groupQueues(ctx context.Context, topic ref, group string) (queues []ref) {
	r := groupQueue(topic, group)
	if group != "" {
		return []ref{r}
	}

	out, err := c.admin.ListQueues(ctx, &awssqs.ListQueuesInput{QueueNamePrefix: &r.base, MaxResults: aws.Int32(10)})
	if err != nil {
		return nil
	}
	for _, url := range out.QueueUrls {
		if r, err := c.queueRef(path.Base(url)); err == nil {
			queues = append(queues, r)
		}
	}
	return queues
}

// findEnsuredQueue returns the queue r if its tags show that Ensure has created or adopted it, and
// name no other topic. Otherwise it returns nil.
func (c *conn) findEnsuredQueue(ctx context.Context, r ref, topic string) *Queue {
	ctx, cancel := context.WithTimeout(ctx, otherQueueTimeout)
	defer cancel()
	q, err := c.findQueue(ctx, r)
	if err != nil || q.denied != nil {
		return nil
	}
	out, err := c.admin.ListQueueTags(ctx, &awssqs.ListQueueTagsInput{QueueUrl: &q.URL})
	if err != nil {
		return nil
	}

	isEnsured := out.Tags[tagMade] != "" || out.Tags[tagGroup] != ""
	if !isEnsured || checkOwner(q.Name, out.Tags, queueSpec{topic: label(topic)}) != nil {
		return nil
	}
	return q
}

// policyNamesSNS reports whether q's access policy has the ARN of an SNS topic. A queue that Ensure
// creates for SNS has such a policy even before it is subscribed.
func (q *Queue) policyNamesSNS() bool { return strings.Contains(q.policy, ":sns:") }
