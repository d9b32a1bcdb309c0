package servicebus

import "testing"

// The SDK signs a request's whole URL. Its URL for a list of rules has a slash before the query.
func TestTokenForAURLWithATrailingSlashCoversItsPath(t *testing.T) {
	scope := entityKey("https://host/orders/Subscriptions/billing/Rules/?api-version=2021-05")
	for path, want := range map[string]bool{"orders/subscriptions/billing/rules": true, "orders/subscriptions/billing": false} {
		if got := isWithinScope(path, scope); got != want {
			t.Errorf("%s is covered: %t, want %t", path, got, want)
		}
	}
}
