package sqs

import (
	"context"
	"path"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/redrive"
)

// RedriveRoute implements redrive.Router. If possible, the copy bypasses SNS and its filters.
func (c *conn) RedriveRoute(ctx context.Context, m *broker.DeadLetteredMessage, topic string) (r redrive.Route, _ error) {
	if c.topics == nil {
		return redrive.Route{Queue: topic}, nil
	}
	name, err := c.topicRef(topic)
	if err != nil {
		return r, err
	}
	t, err := c.findTopic(ctx, name)
	if err != nil {
		return r, err
	}
	throughTopic := routeThroughFilters(t)
	source, err := c.queueRef(m.Source)
	if err != nil { // the dead letter had no room to record its queue
		if filtered, err := c.hasFilters(ctx, t); !filtered && err == nil {
			return r, nil
		}
		return throughTopic, nil
	}
	if m.SourceTopic != "" { // otherwise the queue may belong to another topic, and all groups would skip the copy
		throughTopic.Group = m.Source
	}
	q, err := c.findQueue(ctx, source)
	if absent(err) && source.owner == "" && c.opts.account == "" { // GetQueueUrl may be denied (SQS-F-710)
		if source.owner, err = c.topics.ownAccount(ctx); err == nil {
			q, err = c.findQueue(ctx, source)
		}
	}
	if err != nil {
		return r, err
	}
	return redrive.Route{Queue: path.Base(path.Dir(q.URL)) + "/" + q.Name, Fallback: &throughTopic}, nil
}

// routeThroughFilters returns a route through the topic t. It refuses a copy that a filter policy may drop.
func routeThroughFilters(t *Queue) redrive.Route {
	return redrive.Route{Prepare: func(_ *broker.DeadLetteredMessage, out *redrive.Copy) error {
		sent := encode(&out.Message, t.FIFO, nil).MessageAttributes
		for _, h := range plainHeaders(out.Headers, maxAttributes) {
			if _, ok := sent[h.Key]; !ok {
				return broker.Errorf(broker.ErrUnroutable, nil, "the copy has no room for the attribute %s, which a filter of %s may test; redrive it to its queue, with a URL without fanout=sns", h.Key, t.Name)
			}
		}
		return nil
	}}
}

// AddressName implements redrive.Addressee.
func (r *receiver) AddressName() string { return r.q.Name }

// hasFilters reports whether a subscription of the topic t has a filter policy.
func (c *conn) hasFilters(ctx context.Context, t *Queue) (bool, error) {
	for pages := sns.NewListSubscriptionsByTopicPaginator(c.topics.admin, &sns.ListSubscriptionsByTopicInput{TopicArn: &t.ARN}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return false, err
		}
		for _, s := range page.Subscriptions {
			if !arn.IsARN(aws.ToString(s.SubscriptionArn)) { // not confirmed yet
				continue
			}
			out, err := c.topics.admin.GetSubscriptionAttributes(ctx, &sns.GetSubscriptionAttributesInput{SubscriptionArn: s.SubscriptionArn})
			if err != nil || out.Attributes["FilterPolicy"] != "" {
				return true, err
			}
		}
	}
	return false, nil
}
