package sqs

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	endpoints "github.com/aws/smithy-go/endpoints"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// secondRequest is the second of two calls to a service whose clock is an hour ahead.
func secondRequest(t *testing.T, resolver awssqs.EndpointResolverV2) (last *http.Request) {
	c := single(awssqs.New(awssqs.Options{Region: "eu-central-1", Credentials: anonymous{}, EndpointResolverV2: resolver,
		HTTPClient: smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
			last = r
			date := time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)
			return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Date": {date}}, Body: io.NopCloser(strings.NewReader("{}"))}, nil
		})}))
	for range 2 {
		if _, err := c.ReceiveMessage(t.Context(), &awssqs.ReceiveMessageInput{QueueUrl: ptr("q")}); err != nil {
			t.Fatal(err)
		}
	}
	return last
}

func TestLeanCalls(t *testing.T) {
	t.Parallel()
	r := secondRequest(t, nil)
	if got := r.URL.String(); got != "https://sqs.eu-central-1.amazonaws.com/" {
		t.Errorf("it goes to %s", got)
	}
	if id := r.Header.Get("Amz-Sdk-Invocation-Id"); id != "" {
		t.Errorf("it has an ID for its repeats: %s", id)
	}
	if signed, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date")); err != nil || time.Until(signed) < 50*time.Minute {
		t.Errorf("it is signed at %v, not by the service's clock: %v", signed, err)
	}
	if r := secondRequest(t, new(wandering)); r.URL.Host != "host-2" {
		t.Errorf("by the caller's resolver it goes to %s", r.URL)
	}
}

// wandering names another host each time.
type wandering int

func (n *wandering) ResolveEndpoint(context.Context, awssqs.EndpointParameters) (endpoints.Endpoint, error) {
	*n++
	return endpoints.Endpoint{URI: url.URL{Scheme: "https", Host: fmt.Sprint("host-", *n)}}, nil
}
