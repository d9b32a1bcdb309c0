package sqs

import (
	"net/http"
	"strings"
	"time"

	"github.com/onceline/onceline/localstack/fault"
	"github.com/onceline/onceline/localstack/internal/quota"
)

// Quotas enforces the default request quotas of FIFO queues, FIFO topics, tags and SNS's
// administration (SQS-F-700, SQS-F-701, SQS-F-702). Each second of [Server.Clock] has its
// own allowance. Queues and topics in high-throughput mode have no limit.
func Quotas() Option { return func(s *Server) { s.quotas = true } }

const (
	fifoQueueRequests = 300  // per second, for each action
	fifoTopicMessages = 3000 // per second
)

// accountQuotas lists the operations whose rate is limited per account and
// region.
var accountQuotas = map[string]struct {
	name      string // the same for operations that share a quota
	perSecond int
}{
	"TagQueue": {"queue tags", 30}, "UntagQueue": {"queue tags", 30}, "ListQueueTags": {"queue tags", 30},
	"TagResource": {"topic tags", 10}, "UntagResource": {"topic tags", 10}, "ListTagsForResource": {"topic tags", 10},
	"ListTopics": {"ListTopics", 30}, "ListSubscriptions": {"ListSubscriptions", 30}, "ListSubscriptionsByTopic": {"ListSubscriptionsByTopic", 30},
	"Subscribe": {"Subscribe", 100}, "Unsubscribe": {"Unsubscribe", 100},
}

// limiters holds the limiters of one queue, topic or server by name. The server's lock guards it.
type limiters map[string]*quota.Limiter

func (l *limiters) tryTake(s *Server, name string, perSecond, cost int) bool {
	if *l == nil {
		*l = limiters{}
	}
	if (*l)[name] == nil {
		(*l)[name] = quota.New(s.clock, perSecond, time.Second)
	}
	return (*l)[name].Take(cost)
}

// chargeQuota counts a request against its quota, and returns an error if that is used up.
func (s *Server) chargeQuota(r *request) *apiError {
	if !s.quotas {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	admitted := true
	if limit, ok := accountQuotas[r.op]; ok {
		admitted = s.limiters.tryTake(s, r.scope.arn("", limit.name), limit.perSecond, 1)
	} else if r.opClass() == fault.Admin {
		return nil
	} else if t := s.topics[r.topicARN()]; t != nil && t.fifo && !t.groupScope() {
		admitted = t.limiters.tryTake(s, "Publish", fifoTopicMessages, max(r.batchSize(), 1))
	} else if q, _ := s.queueByURLLocked(r); q != nil && q.fifo && !q.perGroup {
		admitted = q.limiters.tryTake(s, strings.TrimSuffix(r.op, "Batch"), fifoQueueRequests, 1)
	}
	if !admitted {
		return newAPIError(http.StatusBadRequest, commonShapePrefix+"ThrottlingException", "ThrottlingException", "Rate exceeded")
	}
	return nil
}
