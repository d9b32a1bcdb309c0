package sqs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/onceline/onceline/adapters/internal/holdscan"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/slowlink"
)

const (
	// scanLease is how long messages stay hidden after a scan has crashed.
	scanLease = time.Minute

	// maxScanned is the most messages that a scan holds. A FIFO queue's quota (SQS-F-700) allows
	// renewing that many in a third of scanLease. The number is also below the limit on messages
	// in flight (SQS-F-30).
	maxScanned = 50_000

	// scanRequests is how many requests an inspection sends at a time.
	scanRequests = 16

	// maxSources bounds the cache of source queues, whose names come from messages.
	maxSources = 1000

	reasonMovedBySQS = "SQS moved the message at its delivery limit"
)

// ScanDeadLetters implements driver.ScanningConn. SQS can't browse a queue, so the scan
// receives the messages.
func (c *conn) ScanDeadLetters(ctx context.Context, e broker.Entity, scan broker.DeadLetterScan) error {
	q, err := c.inspectedQueue(ctx, e)
	if err != nil {
		return err
	}
	if q.DeadLetter != "" {
		return broker.Errorf(broker.ErrUnsupported, nil,
			"scan dead letters of %s: the queue has a redrive policy, and each scan would count towards its limit of %d deliveries. "+
				"If it holds live messages, scan its dead-letter queue instead. If it holds dead letters, remove the policy", q.Name, q.MaxDeliveries)
	}
	whyHidden := "another consumer or scan may hold the rest, or the count may be up to a minute old"
	if q.FIFO {
		whyHidden = "a FIFO queue shows at most 10 messages of a key until earlier ones are removed; also, " + whyHidden
	}
	s := &scanner{c: c, q: q, topic: e.Topic, sources: map[string]sourceQueue{}}
	if c.topics == nil {
		s.topic = cmp.Or(e.Topic, e.Subscription)
	}
	return holdscan.Run(ctx, s, holdscan.Config{Name: q.Name, Now: c.Now, RenewEvery: scanLease / 3, MaxHeld: maxScanned, MaxReceive: batchSize, Lease: scanLease,
		EmptyReceives: 1, Expected: q.waiting + q.inFlight, WhyHidden: whyHidden}, scan.Visit)
}

// scanner implements holdscan.Source. Its handles are receipt handles.
type scanner struct {
	c       *conn
	q       *Queue
	topic   string
	sources map[string]sourceQueue // by queue name
}

// sourceQueue describes a queue in which messages failed.
type sourceQueue struct {
	topic         string
	maxDeliveries int
	feeders       feeders
}

// Receive implements holdscan.Source. Unlike a short poll, a long poll queries all servers.
func (s *scanner) Receive(ctx context.Context, most int) ([]holdscan.Message[*string], error) {
	watched, download := limitDownload(ctx, semaphore.NewWeighted(maxDownloads), nil)
	out, err := s.c.admin.ReceiveMessage(watched, &awssqs.ReceiveMessageInput{QueueUrl: &s.q.URL, MaxNumberOfMessages: int32(most),
		MessageAttributeNames: allAttributes, MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll},
		VisibilityTimeout: ceilSeconds(scanLease), WaitTimeSeconds: 1})
	if download.begun && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: %w", slowlink.ErrTooSlow, err)
	}
	if err != nil {
		return nil, failure(ctx, err, "scan dead letters of %s", s.q.Name)
	}
	received, err := s.releaseCutGroup(ctx, out.Messages, most)
	msgs := make([]holdscan.Message[*string], len(received))
	for i := range received {
		m := &received[i]
		msgs[i] = holdscan.Message[*string]{NativeID: aws.ToString(m.MessageId), Handle: m.ReceiptHandle,
			Stored: driver.ParseTime(m.Attributes[string(types.MessageSystemAttributeNameSentTimestamp)])}
		if err == nil {
			msgs[i].DeadLetteredMessage, err = s.describe(ctx, m, msgs[i].Stored)
		}
	}
	return msgs, err
}

// releaseCutGroup releases the messages of the last FIFO group in a full response, and returns
// the other messages. The response may have only a part of that group, and holding that part
// would hide the rest (SQS-F-28). A later response can have the whole group (SQS-F-51).
func (s *scanner) releaseCutGroup(ctx context.Context, msgs []types.Message, most int) ([]types.Message, error) {
	if !s.q.FIFO || len(msgs) < most {
		return msgs, nil
	}
	const groupID = string(types.MessageSystemAttributeNameMessageGroupId)
	var others []types.Message
	var cut []*string
	for _, m := range msgs {
		if m.Attributes[groupID] == msgs[len(msgs)-1].Attributes[groupID] {
			cut = append(cut, m.ReceiptHandle)
		} else {
			others = append(others, m)
		}
	}
	if len(others) == 0 {
		return msgs, nil
	}
	return others, s.Release(ctx, cut)
}

func (s *scanner) describe(ctx context.Context, m *types.Message, sent time.Time) (broker.DeadLetteredMessage, error) {
	d := broker.DeadLetteredMessage{Message: decode(m, s.q.Name, anyTopic, s.c.opts.trustDedupID), Topic: s.topic, FailedAt: sent}
	if !whole(m) {
		return d, broker.Errorf(broker.ErrUnavailable, errChecksum, "scan dead letters of %s: message %q", s.q.Name, d.ID)
	}
	d.Source = d.Headers.Get(driver.HeaderSource)
	movedFrom, err := arn.Parse(m.Attributes[string(types.MessageSystemAttributeNameDeadLetterQueueSourceArn)])
	movedBySQS := err == nil
	if movedBySQS {
		d.Source = movedFrom.Resource
	}
	source, err := s.lookUpSource(ctx, d.Source)
	d.SourceTopic = source.topic
	if movedBySQS && !source.feeders.isAny { // show the message as its receiver got it
		d.Message = decode(m, s.q.Name, source.feeders, s.c.opts.trustDedupID)
	}
	if movedBySQS {
		d.Reason, d.Attempts = reasonMovedBySQS, source.maxDeliveries
		if !s.q.FIFO {
			d.FailedAt = time.Time{} // the message has kept the time of its first send (SQS-F-35)
		}
	}
	return d, err
}

// lookUpSource describes the named queue, which is in the dead-letter queue's account. If the
// queue's tags can't be read, its topic is assumed to be the queue itself. With SNS fan-out, the
// topic then stays unknown.
func (s *scanner) lookUpSource(ctx context.Context, name string) (sourceQueue, error) {
	source, known := s.sources[name]
	if known || len(name) > maxQueueName || !plainName(label(name)) {
		return source, nil
	}
	source.feeders = anyTopic
	own, _ := arn.Parse(s.q.ARN)
	q, tags, err := s.c.lookUpWithTags(ctx, ref{owner: own.AccountID, exact: true}, name)
	if err == nil {
		source.maxDeliveries = q.MaxDeliveries
		// Without a tag, only the policy shows whether SNS sends to the queue. Emulators need no policy.
		if tags[tagTopic] != "" || s.c.service.isAWS {
			source.feeders = s.c.feedersOf(q, cmp.Or(tags[tagTopic], name))
		}
	} else if !errors.Is(err, broker.ErrNotFound) {
		return source, err
	}
	source.topic = tags[tagTopic]
	if source.topic == "" && s.c.topics == nil {
		source.topic = label(name)
	}
	// The suffix .fifo is optional in a topic's name. Add it only if the caller used it for the
	// dead-letter topic.
	if source.topic != "" && strings.HasSuffix(s.topic, fifoSuffix) {
		source.topic += fifoSuffix
	}
	if len(s.sources) >= maxSources {
		clear(s.sources)
	}
	s.sources[name] = source
	return source, nil
}

// Remove implements holdscan.Source.
func (s *scanner) Remove(ctx context.Context, handles []*string) error {
	in := &awssqs.DeleteMessageBatchInput{QueueUrl: &s.q.URL}
	for i, h := range handles {
		in.Entries = append(in.Entries, types.DeleteMessageBatchRequestEntry{Id: &entryIDs[i], ReceiptHandle: h})
	}
	out, err := s.c.admin.DeleteMessageBatch(ctx, in)
	if err != nil {
		return failure(ctx, err, "remove %d dead letters from %s", len(handles), s.q.Name)
	}
	if len(out.Failed) > 0 {
		code, message := entryError(&out.Failed[0])
		return broker.Errorf(kindOfCode(code, message), &entryFailure{code, message}, "remove %d dead letters from %s", len(out.Failed), s.q.Name)
	}
	return nil
}

// Renew implements holdscan.Source.
func (s *scanner) Renew(ctx context.Context, handles []*string) error {
	return s.hideFor(ctx, handles, scanLease)
}

// Release implements holdscan.Source.
func (s *scanner) Release(ctx context.Context, handles []*string) error {
	return s.hideFor(ctx, handles, 0)
}

func (s *scanner) hideFor(ctx context.Context, handles []*string, timeout time.Duration) error {
	var requests errgroup.Group
	requests.SetLimit(scanRequests)
	for part := range slices.Chunk(handles, batchSize) {
		requests.Go(func() error {
			_, err := s.c.changeVisibility(ctx, s.q, part, ceilSeconds(timeout))
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		return failure(ctx, err, "scan dead letters of %s: some messages stay hidden for up to %s", s.q.Name, scanLease)
	}
	return nil
}
