package sqs

import (
	"net/url"
	"testing"
)

// The SDKs always encode correctly, so this test builds the form itself.
func TestNotificationWithInvalidBase64IsRefused(t *testing.T) {
	for value, valid := range map[string]bool{"YWJj": true, "YWJj!!!!": false} {
		n := readNotification(url.Values{
			"Message":                                     {"m"},
			"MessageAttributes.entry.1.Name":              {"a"},
			"MessageAttributes.entry.1.Value.DataType":    {"Binary"},
			"MessageAttributes.entry.1.Value.BinaryValue": {value},
		})
		if accepted := n.err == nil; accepted != valid {
			t.Errorf("%q: accepted = %t, want %t", value, accepted, valid)
		}
	}
}
