// Package library tests any messaging library, or an in-house wrapper, for lost and duplicated
// messages.
//
// Implement [Client] with the library, and call [Run]. For each claim, Run starts an emulator
// and creates a topic and a subscription. It then uses the client as an application would, and
// injects a fault.
//
// The verdict is based on the messages that Onceline's own adapter reads back, the handler's
// calls, and the broker's count of unsettled messages. A timeout never decides a verdict; it
// leaves the claim [Untested].
//
// See docs/guides/testing-a-library.md.
package library

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/conformance/report"
	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/memnet"
)

// Client wraps the library under test, and represents one process of an application. Run uses a
// client either to publish or to subscribe, and calls one method at a time.
type Client interface {
	// Publish publishes a message. It returns nil if the library reports success. After an
	// error, Run retries with the same ID. The stored message must contain body unencoded, but
	// may wrap it in an envelope.
	Publish(ctx context.Context, id string, body []byte) error

	// Subscribe calls handle with the body of each message, and blocks until ctx ends. It must
	// ack if handle returns nil, and otherwise do what the application does after a failure.
	// handle may be called concurrently. If Subscribe returns early, Run opens a new client, as
	// a supervisor would restart the process.
	Subscribe(ctx context.Context, handle func(body []byte) error) error

	// Close shuts the library down gracefully.
	Close() error
}

// Endpoint describes an emulator, and the entities that Run has created on it.
type Endpoint struct {
	// Address is the emulator's host:port, on the loopback interface. It uses no TLS and accepts
	// any cloud credentials, or guest:guest on RabbitMQ. The Pub/Sub project is localstack.Project.
	Address string
	// URL is the emulator's URL for broker.Open, with Library.Parameters.
	URL string
	// Topic is the subject, topic or fanout exchange. On SQS, publish to Subscription instead.
	Topic string
	// Group is the subscription's portable name, for broker.Entity.
	Group string
	// Subscription is the native name of the queue, subscription, consumer group or NATS pull
	// consumer. A library may create its own subscription to Topic instead.
	Subscription string
}

// Library describes the library to test, in one configuration and on one broker.
type Library struct {
	// Broker is one of localstack.Names.
	Broker string
	// Parameters are URL parameters of Onceline's adapter that select the kind of entity to
	// create, such as "queue=classic" or "fifo=true".
	Parameters string
	// Open returns a client with its own connections. It is called concurrently, for
	// different emulators. ctx stays valid until the client is closed.
	Open func(ctx context.Context, e Endpoint) (Client, error)

	// Tests of this package set these, to run in virtual time.
	network *memnet.Network
	connect func(ctx context.Context, url string) (broker.Conn, error)
}

// lease is the lease of the subscriptions. 30 s is the default of several brokers, and long
// enough that a busy machine causes no redelivery.
const lease = 30 * time.Second

// Verdict is the answer to a claim.
type Verdict string

// The verdicts.
const (
	Safe         Verdict = "safe"          // the fault was injected, and no message was lost or duplicated
	MayDuplicate Verdict = "may duplicate" // a message was stored twice, or handled successfully twice
	MayLose      Verdict = "may lose"      // a message was reported as published, and can no longer be handled
	Untested     Verdict = "untested"      // the fault was not injected, or the experiment failed
)

// Result is the outcome of one claim.
type Result struct {
	Claim    string          `json:"claim"`    // such as "publish.lost-response"
	Scenario string          `json:"scenario"` // what happens in the experiment
	Verdict  Verdict         `json:"verdict"`
	Reason   string          `json:"reason"` // what was observed
	Evidence report.Evidence `json:"evidence"`
}

// Results has the outcome of each claim that was run.
type Results []Result

// String returns a table for people.
func (rs Results) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, r := range rs {
		fmt.Fprintf(w, "%s\t%s\t%s\n", r.Claim, r.Verdict, r.Reason)
	}
	_ = w.Flush() // a strings.Builder doesn't fail
	return b.String()
}

// Run tests the named claims, or all of them. The claims run concurrently and take about a
// minute, because some wait for a lease of 30 s. A claim is given up after 5 minutes.
//
// The error is broker.ErrInvalid for an invalid library or an unknown claim, or the cause of
// ctx if it ends. A failed experiment is not an error; its verdict is [Untested].
func Run(ctx context.Context, l Library, claimNames ...string) (Results, error) {
	if l.Open == nil {
		return nil, broker.Errorf(broker.ErrInvalid, nil, "test a library: Open is nil")
	}
	if !slices.Contains(localstack.Names(), l.Broker) {
		return nil, broker.Errorf(broker.ErrInvalid, nil, "test a library: unknown broker %q; the brokers are %s", l.Broker, strings.Join(localstack.Names(), ", "))
	}
	selected, err := selectClaims(claimNames)
	if err != nil {
		return nil, err
	}
	results := make(Results, len(selected))
	var wg sync.WaitGroup
	for i, c := range selected {
		wg.Go(func() { results[i] = runClaim(ctx, l, c) })
	}
	wg.Wait()
	return results, context.Cause(ctx)
}

func selectClaims(names []string) ([]claim, error) {
	var known []string
	var selected []claim
	for _, c := range slices.Concat(publishClaims, consumeClaims) {
		known = append(known, c.name)
		if len(names) == 0 || slices.Contains(names, c.name) {
			selected = append(selected, c)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, broker.Errorf(broker.ErrInvalid, nil, "test a library: unknown claim %q; the claims are %s", name, strings.Join(known, ", "))
		}
	}
	return selected, nil
}
