package pubsub

import (
	"cmp"
	"context"
	"maps"
	"slices"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/onceline/onceline/localstack/fault"
)

var faultCodes = fault.Codes{Throttled: int(codes.ResourceExhausted), Denied: int(codes.PermissionDenied), Unavailable: int(codes.Unavailable)}

// ackRequest is an Acknowledge or ModifyAckDeadline request.
type ackRequest interface {
	GetSubscription() string
	GetAckIds() []string
}

// entriesOf returns how many messages a request publishes or settles.
func entriesOf(req any) int {
	switch r := req.(type) {
	case *pb.PublishRequest:
		return len(r.Messages)
	case ackRequest:
		return len(r.GetAckIds())
	}
	return 1
}

// takeAckID removes the ack ID at index entry from a request, so that a fault
// can fail only that ID. ok is false unless the subscription has exactly-once
// delivery, because only those subscriptions report a result per ack ID.
func (s *Server) takeAckID(req any, entry int) (id string, ok bool) {
	r, ok := req.(ackRequest)
	if !ok || entry < 0 {
		return "", false
	}
	s.mu.Lock()
	q := s.subs[r.GetSubscription()]
	once := q != nil && q.cfg.EnableExactlyOnceDelivery
	s.mu.Unlock()
	if !once {
		return "", false
	}
	id = r.GetAckIds()[entry]
	rest := slices.Delete(r.GetAckIds(), entry, entry+1)
	switch r := req.(type) {
	case *pb.AcknowledgeRequest:
		r.AckIds = rest
	case *pb.ModifyAckDeadlineRequest:
		r.AckIds = rest
	}
	return id, true
}

// failAckID applies a request from which takeAckID has removed id. It returns
// an error that lists id with any other ack IDs that failed.
func failAckID(ctx context.Context, f fault.Fault, id string, req any, handler grpc.UnaryHandler) error {
	if f.Cut {
		defer closeConnection(ctx)
	}
	failed := map[string]string{id: "TRANSIENT_FAILURE_INJECTED"}
	if f.Reason == fault.Denied {
		failed[id] = "PERMANENT_FAILURE_INJECTED"
	}
	if entriesOf(req) == 0 {
		return ackFailureError(failed)
	}
	_, err := handler(ctx, req)
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Reason == reasonFailure {
			maps.Copy(failed, info.Metadata)
			err = nil
		}
	}
	return cmp.Or(err, ackFailureError(failed))
}
