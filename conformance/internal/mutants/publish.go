package mutants

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// The mutants in this file publish incorrectly or misreport the outcome of a publish.

// newIDPerAttempt gives each publish attempt a different dedup ID, by changing Message.Copy.
func newIDPerAttempt() func(context.Context, driver.Publisher, []broker.Message, []broker.Receipt) {
	var mu sync.Mutex
	n := 0
	return func(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
		mu.Lock()
		own := make([]broker.Message, len(ms))
		copy(own, ms)
		for i := range own {
			n++
			own[i].Copy = fmt.Sprintf("%s attempt %d", own[i].Copy, n)
		}
		mu.Unlock()
		next.Publish(ctx, own, rs)
	}
}

// hideDuplicates reports Stored instead of Duplicate.
func hideDuplicates(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	next.Publish(ctx, ms, rs)
	for i := range rs {
		if rs[i].Verdict == broker.Duplicate {
			rs[i].Verdict = broker.Stored
		}
	}
}

// loseCopies clears Message.Copy, so that a deliberate copy looks like a retry.
func loseCopies(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	own := slices.Clone(ms)
	for i := range own {
		own[i].Copy = ""
	}
	next.Publish(ctx, own, rs)
}

// replaceVerdict returns a Publish that misreports one verdict. If a receipt's verdict equals
// actual, it is replaced by reported.
func replaceVerdict(actual, reported broker.Verdict) func(context.Context, driver.Publisher, []broker.Message, []broker.Receipt) {
	return func(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
		next.Publish(ctx, ms, rs)
		for i := range rs {
			if rs[i].Verdict == actual {
				rs[i].Verdict = reported
				if reported.OK() {
					rs[i].Err = nil
				}
			}
		}
	}
}

// replaceError returns a Publish that misreports one kind of error. If a receipt's error matches
// actual, it is replaced by reported.
func replaceError(actual, reported error) func(context.Context, driver.Publisher, []broker.Message, []broker.Receipt) {
	return func(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
		next.Publish(ctx, ms, rs)
		for i := range rs {
			if errors.Is(rs[i].Err, actual) {
				rs[i].Err = broker.Errorf(reported, nil, "publish %q", ms[i].ID)
			}
		}
	}
}

// reverseBatch publishes a batch in reverse order.
func reverseBatch(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	own, answers := slices.Clone(ms), make([]broker.Receipt, len(ms))
	slices.Reverse(own)
	next.Publish(ctx, own, answers)
	slices.Reverse(answers)
	copy(rs, answers)
}

// longerWindow reports three times the real dedup window.
func longerWindow(l broker.Limits) broker.Limits {
	l.Window *= 3
	return l
}

// refuseWholeBatch reports Refused for a whole batch if one message is refused.
func refuseWholeBatch(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	next.Publish(ctx, ms, rs)
	for i := range rs {
		if rs[i].Verdict == broker.Refused {
			for j := range rs {
				rs[j] = broker.Receipt{Verdict: broker.Refused, Err: rs[i].Err}
			}
			return
		}
	}
}

// ignoreFailedEntries changes a batch's Refused receipts to Stored if any other message of the
// batch succeeded. It imitates an adapter that ignores the response's list of failed entries.
func ignoreFailedEntries(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	next.Publish(ctx, ms, rs)
	if !slices.ContainsFunc(rs, func(r broker.Receipt) bool { return r.Verdict.OK() }) {
		return
	}
	for i := range rs {
		if rs[i].Verdict == broker.Refused {
			rs[i] = broker.Receipt{Verdict: broker.Stored}
		}
	}
}

// publishWithoutWaiting reports Stored without waiting for the response.
func publishWithoutWaiting(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	own := slices.Clone(ms)
	for i := range own {
		own[i].Body = slices.Clone(own[i].Body)
		rs[i].Verdict = broker.Stored
	}
	go next.Publish(context.WithoutCancel(ctx), own, make([]broker.Receipt, len(own)))
}

// dropErrorKinds reports every refusal as a plain ErrRefused.
func dropErrorKinds(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
	next.Publish(ctx, ms, rs)
	for i := range rs {
		if rs[i].Verdict == broker.Refused {
			rs[i].Err = broker.Errorf(broker.ErrRefused, nil, "publish %q failed", ms[i].ID)
		}
	}
}

// emptyAsNull replaces an empty body with JSON's null.
func emptyAsNull(m *broker.Message) {
	if len(m.Body) == 0 {
		m.Body = []byte("null")
	}
}

// keyInID makes the message's key part of its dedup ID.
func keyInID(m *broker.Message) { m.Copy += m.Key }

// idsPerPublisher makes each dedup ID specific to its publisher, as a per-producer sequence number
// would be.
func idsPerPublisher() func(context.Context, driver.Publisher, []broker.Message, []broker.Receipt) {
	var mu sync.Mutex
	sessions := map[driver.Publisher]int{}
	return func(ctx context.Context, next driver.Publisher, ms []broker.Message, rs []broker.Receipt) {
		mu.Lock()
		session, known := sessions[next]
		if !known {
			session = len(sessions)
			sessions[next] = session
		}
		mu.Unlock()
		changeMessages(func(m *broker.Message) { m.Copy += fmt.Sprintf(" session %d", session) })(ctx, next, ms, rs)
	}
}

// idFromBody uses the body's hash as the dedup ID, and carries the real ID in a header.
func idFromBody() mutation {
	const carrier = "message-id"
	return mutation{
		publish: changeMessages(func(m *broker.Message) {
			m.Headers = append(slices.Clone(m.Headers), broker.Header{Key: carrier, Value: m.ID})
			m.ID = fmt.Sprintf("%x", sha256.Sum256(m.Body))
		}),
		receive: func(ctx context.Context, next driver.Receiver, max int, out *driver.Batch) error {
			err := next.Receive(ctx, max, out)
			for i := range out.Len() {
				d := out.At(i)
				if last := len(d.Headers) - 1; last >= 0 && d.Headers[last].Key == carrier {
					d.ID, d.Headers = d.Headers[last].Value, d.Headers[:last]
				}
			}
			return err
		},
	}
}

// createMissingTopics creates a missing topic when a publisher opens.
func createMissingTopics(ctx context.Context, next driver.Conn, topic string, o broker.PublisherOptions) (driver.Publisher, error) {
	if err := next.Ensure(ctx, broker.Entity{Topic: topic}); err != nil {
		return nil, err
	}
	return next.OpenPublisher(ctx, topic, o)
}

// reportOpenErrorAsUnavailable reports every error from OpenPublisher as ErrUnavailable.
func reportOpenErrorAsUnavailable(ctx context.Context, next driver.Conn, topic string, o broker.PublisherOptions) (driver.Publisher, error) {
	p, err := next.OpenPublisher(ctx, topic, o)
	if err != nil {
		return nil, broker.Errorf(broker.ErrUnavailable, nil, "open a publisher for %s: %v", topic, err)
	}
	return p, nil
}

// noLimits reports no limit on the body's size.
func noLimits(l broker.Limits) broker.Limits {
	l.Body = 0
	return l
}
