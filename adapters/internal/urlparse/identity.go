package urlparse

import (
	"net/url"
	"strings"
)

// Identity returns a broker.Traits.Identity in the form of a URL. parameters holds only those that
// select the topics. Empty ones are left out. If the user's URL has an @ after its hosts, a part of
// the password may have become a parameter's value, so all are left out.
func Identity(u *url.URL, address string, parameters map[string]string) string {
	query := url.Values{}
	for name, value := range parameters {
		if value != "" && !strings.Contains(u.RawQuery, "@") {
			query.Set(name, value)
		}
	}
	return strings.TrimSuffix(address+"?"+query.Encode(), "?")
}
