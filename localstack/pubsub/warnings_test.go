package pubsub

import (
	"strings"
	"testing"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/onceline/onceline/internal/testing/logtest"
)

func TestIgnoredSettingsWarn(t *testing.T) {
	logged := logtest.Capture(t)
	s, r := startRig(t)
	r.subscription(&pb.Subscription{PushConfig: &pb.PushConfig{AuthenticationMethod: &pb.PushConfig_OidcToken_{OidcToken: &pb.PushConfig_OidcToken{}}}})
	_, err := s.CreateTopic(t.Context(), &pb.Topic{Name: "projects/p/topics/orders", KmsKeyName: "key",
		MessageStoragePolicy: &pb.MessageStoragePolicy{AllowedPersistenceRegions: []string{"europe-west1"}}})
	if err != nil {
		t.Fatal(err)
	}
	text := logged.Take()
	for _, name := range []string{"oidc_token", "kms_key_name", "message_storage_policy"} {
		if strings.Count(text, name) != 1 {
			t.Errorf("want one warning about %s, got:\n%s", name, text)
		}
	}
}
