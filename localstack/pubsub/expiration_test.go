package pubsub

import (
	"testing"
	"time"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
)

func TestExpiredSubscriptionCanBeCreatedAgain(t *testing.T) {
	_, r := startRig(t)
	topic, sub := r.subscription(&pb.Subscription{})
	r.advance(defaultExpiration + time.Hour)
	if _, err := r.subs.CreateSubscription(t.Context(), &pb.Subscription{Name: sub, Topic: topic}); err != nil {
		t.Error(err)
	}
}
