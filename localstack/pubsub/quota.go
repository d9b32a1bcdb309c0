package pubsub

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/onceline/onceline/localstack/fault"
	"github.com/onceline/onceline/localstack/internal/quota"
)

// Quotas enforces the default quotas of a project in a small region, on the server's clock
// (PS-F-600, PS-F-601). A request above a quota gets RESOURCE_EXHAUSTED. Each minute allows:
//
//   - 6,000 administrative calls, which are all except publishes, pulls and settles
//   - 180,000 deliveries from subscriptions with exactly-once delivery
//
// By default there are no quotas. The quotas on bytes are never enforced.
func Quotas() Option {
	return func(s *Server) {
		s.adminQuota = quota.New(s.clock, 6000, time.Minute)
		s.exactlyOnceQuota = quota.New(s.clock, 180_000, time.Minute)
	}
}

func quotaExceeded(metric string) error {
	return status.Errorf(codes.ResourceExhausted, "Quota exceeded for quota metric 'pubsub.googleapis.com/%s' of service 'pubsub.googleapis.com'.", metric)
}

// checkQuota returns an error if the quota for the request is used up.
func (s *Server) checkQuota(method string, req any) (err error) {
	switch classOf(method) {
	case fault.Admin.Ops():
		if !s.adminQuota.Take(1) {
			err = quotaExceeded("administrator")
		}
	case fault.Receive.Ops():
		if !s.exactlyOnceQuota.Take(0) && s.isExactlyOnce(entityOf(req)) {
			err = quotaExceeded("exactlyoncedeliveredmessagecount")
		}
	}
	if err != nil {
		s.traceRequest(method, req, nil, err)
	}
	return err
}

// chargeDeliveries counts n deliveries from a subscription against the quota.
func (s *Server) chargeDeliveries(subscription string, n int) {
	if s.exactlyOnceQuota != nil && s.isExactlyOnce(subscription) {
		s.exactlyOnceQuota.Charge(n)
	}
}

func (s *Server) isExactlyOnce(subscription string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.subs[subscription]
	return q != nil && q.cfg.EnableExactlyOnceDelivery
}
