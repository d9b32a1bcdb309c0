package servicebus

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"

	"github.com/onceline/onceline/adapters/internal/holdscan"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

const (
	// scanBatch is how many messages a scan requests at a time.
	scanBatch = 100

	// unlimitedDeliveries is the highest delivery limit, which stands for no limit (SB-F-701).
	unlimitedDeliveries = math.MaxInt32

	// defaultDeliveries is the service's default limit (SB-F-18).
	defaultDeliveries = 10

	// reasonExpired is the service's reason for a message whose time to live has ended.
	reasonExpired = "TTLExpiredException"

	// propertyFailedAt is the application property that holds the time at which a consumer
	// dead-lettered the message, in Unix milliseconds. It never becomes a header.
	propertyFailedAt = "onceline-dead-letter-time"
)

// ScanDeadLetters implements driver.ScanningConn. A read-only scan peeks at the messages. A scan
// that removes messages has to lock them.
func (c *conn) ScanDeadLetters(ctx context.Context, e broker.Entity, scan broker.DeadLetterScan) error {
	in, lookupErr := c.inspect(ctx, e)
	if lookupErr != nil && !errors.Is(lookupErr, broker.ErrUnauthorized) && !errors.Is(lookupErr, errNoAdmin) {
		return lookupErr
	}
	if (scan.Removes || scan.DryRun) && in.src.subQueue == 0 { // a sub-queue counts no deliveries (SB-F-45)
		if in.facts == nil {
			return broker.Errorf(broker.ErrUnsupported, lookupErr, "remove dead letters from %s: can't look up its delivery limit, which the removal could exceed", in.name)
		}
		if err := in.liftDeliveryLimit(ctx, e, scan.DryRun); err != nil {
			return err
		}
	}
	before, err := in.count(ctx)
	if err == nil && in.facts != nil && !before.known {
		c.ReportWarning(broker.Errorf(broker.ErrIncomplete, nil, "scan dead letters of %s: the service reports no message count, so missed messages can't be detected", in.name))
	}
	switch {
	case err != nil:
	case in.hasSessions():
		err = in.scanSessions(ctx, before.stored, scan)
	case scan.Removes:
		err = in.scanByLocking(ctx, before.stored, scan)
	default:
		err = in.scanByPeeking(ctx, before.stored, scan)
		if err != nil && in.facts == nil && needsSession(err) {
			err = cmp.Or(in.scanSessions(ctx, 0, scan), broker.Errorf(broker.ErrIncomplete, nil,
				"scan dead letters of %s: other consumers may have locked sessions; checking that needs the permission %s", in.name, managePermission))
		}
	}
	if err == nil && before.deadLettered > 0 {
		return broker.Errorf(broker.ErrIncomplete, nil, "scan dead letters of %s: %d more messages are in its own dead-letter sub-queue; scan the subscription %[1]s%[3]s too",
			in.name, before.deadLettered, deadLetterSuffix)
	}
	return err
}

// liftDeliveryLimit makes sure that repeated scans can't take a message over the entity's
// delivery limit. It raises the limit only for a dead-letter group that Ensure created and that
// still has a default limit. For any other entity whose limit is too low, it returns an error.
func (in *inspection) liftDeliveryLimit(ctx context.Context, e broker.Entity, dryRun bool) error {
	limit := in.facts.deliveries
	if limit >= unlimitedDeliveries {
		return nil
	}
	refuse := func(cause error) error {
		return broker.Errorf(broker.ErrUnsupported, cause,
			"remove dead letters from %s: removing counts a delivery for each message that stays, and the entity's delivery limit is only %d. "+
				"If it holds live messages, name its dead letters instead. If it holds dead letters, set its MaxDeliveryCount to %d", in.name, limit, unlimitedDeliveries)
	}
	isDefault := limit == defaultDeliveries || limit == driver.DefaultDeliveries
	if e.Group != broker.DeadLetterGroup || !in.facts.isOurs() || in.facts.mark().isLowered || !isDefault {
		return refuse(nil)
	}
	if dryRun {
		return nil
	}
	err := retryAdmin(ctx, func(ctx context.Context) error {
		admin, src, unlimited := in.c.admin, in.src, new(int32(unlimitedDeliveries))
		if src.queue != "" {
			q, err := admin.GetQueue(ctx, src.queue, nil)
			if q != nil {
				q.MaxDeliveryCount = unlimited
				_, err = admin.UpdateQueue(ctx, src.queue, q.QueueProperties, nil)
			}
			return err
		}
		s, err := admin.GetSubscription(ctx, src.topic, src.subscription, nil)
		if s != nil {
			s.MaxDeliveryCount = unlimited
			_, err = admin.UpdateSubscription(ctx, src.topic, src.subscription, s.SubscriptionProperties, nil)
		}
		return err
	})
	switch {
	case err == nil:
		return nil
	case transient(err):
		return failure(ctx, err, "raise the delivery limit of %s", in.name)
	}
	return refuse(needs(managePermission, err))
}

// scanByPeeking visits the messages in the order of their sequence numbers. expected is their
// number before the scan, or zero if that is unknown.
func (in *inspection) scanByPeeking(ctx context.Context, expected int64, scan broker.DeadLetterScan) error {
	ls := in.newLinks()
	defer in.closeLinks(ls)
	began, visited := in.c.Now(), int64(0)
	for from, more := int64(0), true; more; {
		page, err := peek(ctx, ls, from, scanBatch)
		if err != nil {
			return failure(ctx, err, "scan dead letters of %s", in.name)
		}
		var batch []broker.DeadLetteredMessage
		more = false
		for _, m := range page {
			// Stop at the first message that arrived after the scan began, but only after the
			// expected number of messages. That way a clock difference can't end the scan early.
			if visited >= expected && deref(m.EnqueuedTime).After(began) && m.State != azservicebus.MessageStateScheduled {
				more = false
				break
			}
			if sequence(m) >= from {
				from, more = sequence(m)+1, true
			}
			if m.State != azservicebus.MessageStateScheduled {
				batch, visited = append(batch, in.describe(m)), visited+1
			}
		}
		if len(batch) > 0 {
			if err := scan.Visit(batch, make([]bool, len(batch))); err != nil {
				return err
			}
		}
	}
	if visited >= expected {
		return nil
	}
	after, err := in.count(ctx) // other consumers may have removed the rest
	if err == nil && visited < after.stored {
		return broker.Errorf(broker.ErrIncomplete, nil, "scan dead letters of %s: the peeks returned %d of about %d messages", in.name, visited, expected)
	}
	return err
}

func (in *inspection) describe(m *azservicebus.ReceivedMessage) broker.DeadLetteredMessage {
	d := broker.DeadLetteredMessage{Topic: cmp.Or(in.src.queue, in.src.topic)}
	fill(&d.Message, m, d.Topic, in.c.opts.trustIDs)
	if in.src.subQueue != 0 {
		// In a sub-queue, EnqueuedTime is assumed to be the time of the original send, so it
		// can't serve as FailedAt (SB-F-702).
		d.SourceTopic = d.Topic
		d.Source = cmp.Or(d.Headers.Get(driver.HeaderSource), in.name[:strings.Index(in.name, "/$")])
		// A dead letter that has expired in a dead-letter entity still belongs to its first source.
		recorded, _ := m.ApplicationProperties[driver.HeaderSource].(string)
		source := cmp.Or(driver.Unescape(recorded), d.Source)
		if first, err := parseSourceOf(source, d.Topic); err == nil && deref(m.DeadLetterReason) == reasonExpired {
			d.Source, d.SourceTopic = source, cmp.Or(first.queue, first.topic)
		}
	} else {
		source, _ := parseSourceOf(d.Headers.Get(driver.HeaderSource), deref(m.DeadLetterSource)) // that field has a full path
		d.SourceTopic, d.FailedAt = cmp.Or(source.queue, source.topic), deref(m.EnqueuedTime)
	}
	if at, ok := m.ApplicationProperties[propertyFailedAt].(string); ok && d.FailedAt.IsZero() && strings.HasPrefix(deref(m.DeadLetterErrorDescription), byConsumer) {
		d.FailedAt = driver.ParseTime(at)
	}
	return d
}

// scanned converts m to a holdscan.Message.
func scanned[H any](in *inspection, m *azservicebus.ReceivedMessage, handle H) holdscan.Message[H] {
	return holdscan.Message[H]{DeadLetteredMessage: in.describe(m), NativeID: strconv.FormatInt(sequence(m), 10), Stored: deref(m.EnqueuedTime), Handle: handle}
}

// renewEvery returns how often a scan renews its locks.
func (in *inspection) renewEvery() time.Duration {
	return cmp.Or(deref(in.facts).lease, minLock) / 3
}
