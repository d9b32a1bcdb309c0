package pubsub

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	pushWorkers = 8 // concurrent requests of one subscription

	// The range of the backoff after a failed push, for a subscription without
	// a retry policy (PS-F-143). The service slows down the whole subscription,
	// but the emulator delays only the message.
	minPushBackoff, maxPushBackoff = 100 * time.Millisecond, time.Minute
)

// ackStatuses are the responses that acknowledge a push (PS-F-141).
var ackStatuses = []int{http.StatusOK, http.StatusCreated, http.StatusAccepted, http.StatusNoContent}

var errPushOnly = status.Error(codes.FailedPrecondition, "This method is not supported for this subscription type.")

// newPushClient returns a client that uses no proxy and follows no redirect, because either
// would reach a host that checkEndpoint has not seen.
func newPushClient() *http.Client {
	return &http.Client{
		Transport:     &http.Transport{MaxIdleConnsPerHost: pushWorkers, IdleConnTimeout: time.Minute},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func (q *subscription) isPush() bool { return q.cfg.GetPushConfig().GetPushEndpoint() != "" }

// configureLocked replaces the configuration, and starts or stops pushing.
func (q *subscription) configureLocked(cfg *pb.Subscription) {
	if cfg.PushConfig == nil {
		cfg.PushConfig = &pb.PushConfig{}
	}
	q.cfg = cfg
	q.wakeAllWaiters()
	for ; q.isPush() && !q.server.closed && q.pushers < pushWorkers; q.pushers++ {
		q.server.pushing.Go(q.push)
	}
}

// push delivers one message at a time, until the subscription or the server
// stops pushing. A key's messages stay in order, because takeMessages doesn't
// lease a key's next message while the previous one is leased.
func (q *subscription) push() {
	s := q.server
	w := &waiter{wake: make(chan struct{}, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	for q.isPush() && !q.gone && !s.closed {
		out := q.takeMessages(nil, 1, maxResponse, q.leaseDuration())
		if len(out) == 0 {
			q.waiters = append(q.waiters, w)
			s.mu.Unlock()
			<-w.wake
			s.mu.Lock()
			continue
		}
		if q.mayHaveMessages() {
			q.wakeWaiter()
		}
		cfg := q.cfg
		ctx, cancel := context.WithCancel(s.life)
		deadline := s.clock.AfterFunc(q.leaseDuration(), cancel)
		s.mu.Unlock()
		acked := s.post(ctx, cfg, out[0])
		deadline.Stop()
		cancel()
		s.mu.Lock()
		// Neither call can fail, because the ack ID is valid and push is never
		// exactly-once.
		if ids := []string{out[0].AckId}; acked {
			_ = s.acknowledgeLocked(q, ids)
		} else {
			_ = s.modifyDeadlinesLocked(q, ids, 0)
		}
	}
	q.pushers--
}

// post sends one message and reports whether the endpoint acknowledged it.
func (s *Server) post(ctx context.Context, cfg *pb.Subscription, m *pb.ReceivedMessage) bool {
	// Check the endpoint again. A setup function may have created the
	// subscription before Serve learned that the listener is not on the
	// loopback interface.
	err := s.checkEndpoint(cfg.PushConfig.PushEndpoint)
	var request *http.Request
	if err == nil {
		request, err = pushRequest(ctx, cfg, m)
	}
	var response *http.Response
	if err == nil {
		response, err = s.pushClient.Do(request)
	}
	if err != nil {
		if e, ok := err.(*url.Error); ok {
			err = e.Err // the URL may hold a secret
		}
		s.traceLine("Push " + cfg.Name + " " + err.Error())
		return false
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 64<<10) // lets the connection be reused
	s.traceLine("Push " + cfg.Name + " " + strconv.Itoa(response.StatusCode))
	return slices.Contains(ackStatuses, response.StatusCode)
}

// pushRequest encodes a message as the service does, wrapped in JSON or not (PS-F-143).
func pushRequest(ctx context.Context, cfg *pb.Subscription, received *pb.ReceivedMessage) (*http.Request, error) {
	m, header := received.Message, http.Header{}
	body, published := m.Data, m.PublishTime.AsTime().Format("2006-01-02T15:04:05.000Z")
	switch unwrapped := cfg.PushConfig.GetNoWrapper(); {
	case unwrapped == nil:
		header.Set("Content-Type", "application/json")
		var err error
		body, err = json.Marshal(pushEnvelope{
			Message:      pushMessage{m.Attributes, m.Data, m.MessageId, m.MessageId, m.OrderingKey, published, published},
			Subscription: cfg.Name, DeliveryAttempt: received.DeliveryAttempt,
		})
		if err != nil {
			return nil, err
		}
	case unwrapped.WriteMetadata:
		for key, value := range m.Attributes {
			header.Set(key, value)
		}
		header.Set("X-Goog-Pubsub-Subscription-Name", cfg.Name)
		header.Set("X-Goog-Pubsub-Message-Id", m.MessageId)
		header.Set("X-Goog-Pubsub-Publish-Time", published)
		if m.OrderingKey != "" {
			header.Set("X-Goog-Pubsub-Ordering-Key", m.OrderingKey)
		}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, cfg.PushConfig.PushEndpoint, bytes.NewReader(body))
	if err == nil {
		request.Header = header
	}
	return request, err
}

type pushEnvelope struct {
	DeliveryAttempt int32       `json:"deliveryAttempt,omitempty"`
	Message         pushMessage `json:"message"`
	Subscription    string      `json:"subscription"`
}

// pushMessage is the message in a push request. Like the service, it has the ID
// and the publish time in both camel case and snake case.
type pushMessage struct {
	Attributes       map[string]string `json:"attributes,omitempty"`
	Data             []byte            `json:"data,omitempty"`
	MessageID        string            `json:"messageId"`
	SnakeMessageID   string            `json:"message_id"`
	OrderingKey      string            `json:"orderingKey,omitempty"`
	PublishTime      string            `json:"publishTime"`
	SnakePublishTime string            `json:"publish_time"`
}
