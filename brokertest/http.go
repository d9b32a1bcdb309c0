package brokertest

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
)

// Transport wraps next so that the scenarios can inject faults before and after each request,
// as they do for [Dependency.Call]. In addition to timeouts, they inject HTTP errors. They
// return 429 or 503 without sending the request, or send it and replace its response with 504.
// t is the argument of [Test.Setup].
//
// A nil next means http.DefaultTransport. A transport that uses the network needs
// [Test.RealTime]; [Client] doesn't.
func Transport(t testing.TB, next http.RoundTripper) http.RoundTripper {
	if next == nil {
		next = http.DefaultTransport
	}
	return &transport{next, newDependency(t, "the HTTP server", httpKind)}
}

// Client returns a client that passes every request to server, through a [Transport] and
// without a network connection. It works in virtual time.
func Client(t testing.TB, server http.Handler) *http.Client {
	return &http.Client{Transport: Transport(t, serverTransport{server})}
}

type transport struct {
	next       http.RoundTripper
	dependency *Dependency
}

// RoundTrip implements [http.RoundTripper].
func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	var writes int64
	if req.Method != http.MethodGet && req.Method != http.MethodHead {
		writes = 1
	}
	var resp *http.Response
	sent := false
	err := t.dependency.call(t.dependency.consumerOf(req.Context()), step{name: req.Method + " " + req.URL.Path, ctx: req.Context()}, writes, func() (err error) {
		sent = true
		resp, err = t.next.RoundTrip(req)
		return err
	})
	switch {
	case err == nil:
		return resp, nil
	case resp != nil && resp.Body != nil:
		_ = resp.Body.Close()
	case !sent && req.Body != nil:
		_ = req.Body.Close() // a RoundTripper always closes the body
	}
	status, ok := errors.AsType[statusError](err)
	if !ok {
		return nil, err
	}
	recorder := httptest.NewRecorder()
	http.Error(recorder, "injected by brokertest", int(status))
	resp = recorder.Result()
	resp.Request = req
	return resp, nil
}

// serverTransport calls an http.Handler on the client's goroutine.
type serverTransport struct{ server http.Handler }

// RoundTrip implements [http.RoundTripper].
func (s serverTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	// A real server would be another process, so exempt its calls from the consumer's faults.
	received := req.Clone(context.WithValue(req.Context(), deliveryKey{}, (*delivery)(nil)))
	received.RequestURI = req.URL.RequestURI()
	if received.Body == nil {
		received.Body = http.NoBody
	}
	defer received.Body.Close()
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	recorder := httptest.NewRecorder()
	s.server.ServeHTTP(recorder, received)
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	resp := recorder.Result()
	resp.Request = req
	return resp, nil
}
