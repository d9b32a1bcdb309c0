package servicebus_test

import (
	"strings"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"

	"github.com/onceline/onceline/internal/testing/logtest"
)

func TestIgnoredSettingsWarn(t *testing.T) {
	logged := logtest.Capture(t)
	_, connection := start(t)
	a := adminClient(t, connection)
	plain := must(a.CreateQueue(t.Context(), "plain", nil))(t)
	must(a.UpdateQueue(t.Context(), "plain", plain.QueueProperties, nil))(t)
	if text := logged.Take(); text != "" {
		t.Errorf("a queue with the default settings logged %q", text)
	}
	must(a.CreateQueue(t.Context(), "orders", &admin.CreateQueueOptions{Properties: &admin.QueueProperties{
		MaxSizeInMegabytes: new(int32(2048)),
		AuthorizationRules: []admin.AuthorizationRule{{KeyName: new("app"), AccessRights: []admin.AccessRight{admin.AccessRightSend}}},
	}}))(t)
	if text := logged.Take(); !strings.Contains(text, "MaxSizeInMegabytes") || !strings.Contains(text, "AuthorizationRules") {
		t.Errorf("logged %q, want a warning for each setting", text)
	}
}
