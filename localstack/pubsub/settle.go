package pubsub

import (
	"context"
	"strconv"
	"time"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// The error details for ack IDs that an exactly-once subscription can't settle
// (PS-F-13, PS-F-38), and the attributes of a dead-lettered message.
const (
	reasonFailure   = "EXACTLY_ONCE_ACKID_FAILURE"
	domain          = "pubsub.googleapis.com"
	invalidAckID    = "PERMANENT_FAILURE_INVALID_ACK_ID"
	unorderedAckID  = "TRANSIENT_FAILURE_UNORDERED_ACK_ID"
	attrDeliveries  = "CloudPubSubDeadLetterSourceDeliveryCount" // this and the next three: PS-F-37
	attrSource      = "CloudPubSubDeadLetterSourceSubscription"
	attrProject     = "CloudPubSubDeadLetterSourceSubscriptionProject"
	attrPublishTime = "CloudPubSubDeadLetterSourceTopicPublishTime"
)

// Acknowledge implements the Subscriber service.
func (s *Server) Acknowledge(_ context.Context, r *pb.AcknowledgeRequest) (*emptypb.Empty, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q, err := s.subscriptionLocked(r.Subscription)
	if err != nil {
		return nil, err
	}
	if len(r.AckIds) == 0 {
		return nil, invalid("No ack ids specified.")
	}
	if err := s.acknowledgeLocked(q, r.AckIds); err != nil {
		return nil, err
	}
	return &emptypb.Empty{}, nil
}

// acknowledgeLocked acks the messages of ids. A malformed ID fails the whole request.
// A stale ID is an error only with exactly-once delivery (PS-F-16).
func (s *Server) acknowledgeLocked(q *subscription, ids []string) error {
	leases, err := q.parseAckIDs(ids)
	if err != nil {
		return err
	}
	once := q.cfg.EnableExactlyOnceDelivery
	var disordered map[*lane]bool
	if once && q.cfg.EnableMessageOrdering {
		disordered = q.outOfOrderLanes(leases)
	}
	var failed map[string]string
	for i, lease := range leases {
		it := q.leases[lease]
		switch {
		case it == nil && !once:
			if it = q.stale[lease]; it != nil {
				q.ack(it) // PS-F-16: the ack may succeed although another client holds the message
			}
		case it == nil, once && s.strict && s.isOverdue(it):
			failed = addFailure(failed, ids[i], invalidAckID)
		case disordered[it.lane]:
			failed = addFailure(failed, ids[i], unorderedAckID)
		case q.dropsAck(it):
			if once {
				failed = addFailure(failed, ids[i], invalidAckID)
			}
		default:
			q.ack(it)
		}
	}
	return ackFailureError(failed)
}

// outOfOrderLanes returns the lanes whose acks are out of order or skip an earlier
// leased message. A subscription with exactly-once delivery rejects all acks of
// such a lane (PS-F-38).
func (q *subscription) outOfOrderLanes(leases []uint64) map[*lane]bool {
	var bad map[*lane]bool
	next := map[*lane]uint64{} // for each lane, the first position not yet settled or acked in this request
	for _, lease := range leases {
		it := q.leases[lease]
		if it == nil || it.lane == nil {
			continue
		}
		l := it.lane
		from, seen := next[l]
		if !seen {
			from = l.base
		}
		ok := it.at >= from
		for at := from; ok && at < it.at; at++ {
			ok = l.items[at-l.base].state != held
		}
		if !ok {
			if bad == nil {
				bad = map[*lane]bool{}
			}
			bad[l] = true
		}
		next[l] = max(from, it.at+1)
	}
	return bad
}

func (s *Server) isOverdue(it *item) bool { return it.deadline.Before(s.clock.Now()) }

// parseAckIDs returns the lease numbers of ids, or an error if any ID was never
// issued.
func (q *subscription) parseAckIDs(ids []string) ([]uint64, error) {
	leases := make([]uint64, len(ids))
	for i, id := range ids {
		lease, ok := q.parseAckID(id)
		if !ok {
			return nil, invalid("Invalid ack id (ack_id=%s)", id)
		}
		leases[i] = lease
	}
	return leases, nil
}

func addFailure(failed map[string]string, id, why string) map[string]string {
	if failed == nil {
		failed = map[string]string{}
	}
	failed[id] = why
	return failed
}

// ackFailureError returns the error that lists the failed ack IDs, or nil if
// there are none.
func ackFailureError(failed map[string]string) error {
	if len(failed) == 0 {
		return nil
	}
	st, err := status.New(codes.InvalidArgument, "Some acknowledgement ids in the request were invalid. This could be because the acknowledgement ids have expired or the acknowledgement ids were malformed.").
		WithDetails(&errdetails.ErrorInfo{Reason: reasonFailure, Domain: domain, Metadata: failed})
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return st.Err()
}

// ModifyAckDeadline implements the Subscriber service. A deadline of 0 nacks
// the messages, and any other value resets their leases.
func (s *Server) ModifyAckDeadline(_ context.Context, r *pb.ModifyAckDeadlineRequest) (*emptypb.Empty, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q, err := s.subscriptionLocked(r.Subscription)
	if err != nil {
		return nil, err
	}
	if len(r.AckIds) == 0 {
		return nil, invalid("No ack ids specified")
	}
	if err := s.modifyDeadlinesLocked(q, r.AckIds, r.AckDeadlineSeconds); err != nil {
		return nil, err
	}
	return &emptypb.Empty{}, nil
}

// modifyDeadlinesLocked sets the deadlines of leases. An expired lease is renewed if its
// message has not been redelivered.
func (s *Server) modifyDeadlinesLocked(q *subscription, ids []string, seconds int32) error {
	switch {
	case seconds < 0:
		return invalid("Ack deadline cannot be negative")
	case seconds > maxDeadline:
		return invalid("Ack deadline is over %d seconds", maxDeadline)
	}
	leases, err := q.parseAckIDs(ids)
	if err != nil {
		return err
	}
	once := q.cfg.EnableExactlyOnceDelivery
	var failed map[string]string
	for i, lease := range leases {
		it := q.leases[lease]
		if it == nil || once && s.strict && s.isOverdue(it) {
			if once {
				failed = addFailure(failed, ids[i], invalidAckID)
			}
			continue
		}
		switch {
		case seconds == 0 && it.state == held:
			q.failDelivery(it, true)
		case seconds == 0: // the message is already released
			delete(q.leases, it.lease)
			it.lease = 0
		default:
			q.extend(it, time.Duration(seconds)*time.Second)
		}
	}
	q.armTimer()
	return ackFailureError(failed)
}

// extend sets the deadline of a lease, which may have expired.
func (q *subscription) extend(it *item, d time.Duration) {
	if it.state != held {
		if it.lane != nil && !it.lane.renewExpiredLease(it) {
			return
		}
		it.state = held
	}
	it.deadline = q.server.clock.Now().Add(d)
	q.addAlarm(alarm{it.deadline, it, it.lease})
}

// deadLetter publishes a message that has used up its deliveries to the
// dead-letter topic. If that topic doesn't exist, it returns false and the
// message stays.
func (q *subscription) deadLetter(it *item) bool {
	t := q.server.topics[q.cfg.DeadLetterPolicy.DeadLetterTopic]
	if t == nil {
		return false
	}
	m := proto.Clone(it.msg).(*pb.PubsubMessage)
	if m.Attributes == nil {
		m.Attributes = map[string]string{}
	}
	m.Attributes[attrDeliveries] = strconv.Itoa(int(it.attempts))
	m.Attributes[attrSource] = idOf(q.cfg.Name)
	m.Attributes[attrProject] = projectOf(q.cfg.Name)
	m.Attributes[attrPublishTime] = it.msg.PublishTime.AsTime().UTC().Format("2006-01-02T15:04:05.000Z07:00")
	q.server.publishLocked(t, []*pb.PubsubMessage{m})
	return true
}
