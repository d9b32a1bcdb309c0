package sqs

import (
	"context"
	"reflect"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awssqs "github.com/aws/aws-sdk-go-v2/service/sqs"
	endpoints "github.com/aws/smithy-go/endpoints"
	"github.com/aws/smithy-go/middleware"
)

// unrepeated takes from a call what only its repeats would need: the copy of its request,
// and the ID by which they belong together. The correction of the clock stays. A stack
// that is built otherwise is left as it is.
func unrepeated(stack *middleware.Stack) error {
	_, _ = stack.Build.Remove((*awsmiddleware.ClientRequestID)(nil).ID())
	found, _ := stack.Finalize.Get((*retry.Attempt)(nil).ID())
	if was, ok := found.(*retry.Attempt); ok {
		*was = *retry.NewAttemptMiddleware(aws.NopRetryer{}, func(request any) any { return request }, func(a *retry.Attempt) {
			a.LogAttempts, a.OperationMeter = was.LogAttempts, was.OperationMeter
			a.ClientSkew, a.DisableClockSkewCorrection = was.ClientSkew, was.DisableClockSkewCorrection
		})
	}
	return nil
}

// remembered asks the SDK's own resolver once, for its answer follows from the client's
// options alone. A caller's is asked each time.
func remembered(r awssqs.EndpointResolverV2) awssqs.EndpointResolverV2 {
	if reflect.TypeOf(r) != reflect.TypeOf(awssqs.NewDefaultEndpointResolverV2()) {
		return r
	}
	return &resolvedOnce{rules: r}
}

type resolvedOnce struct {
	rules awssqs.EndpointResolverV2
	known atomic.Pointer[endpoints.Endpoint]
}

// ResolveEndpoint is awssqs.EndpointResolverV2's.
func (e *resolvedOnce) ResolveEndpoint(ctx context.Context, p awssqs.EndpointParameters) (endpoints.Endpoint, error) {
	if known := e.known.Load(); known != nil {
		return *known, nil
	}
	found, err := e.rules.ResolveEndpoint(ctx, p)
	if err == nil {
		e.known.Store(&found)
	}
	return found, err
}
