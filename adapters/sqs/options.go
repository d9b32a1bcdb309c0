package sqs

import (
	"cmp"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// Option is an option of Dial and New.
type Option func(*options) error

type options struct {
	mode           mode
	highThroughput bool
	packKeys       bool
	trustDedupID   bool
	layout         layout
	snsClient      *sns.Client
	snsEndpoint    *string // from the environment or the profile
	stsEndpoint    *string // from the environment or the profile
	account        string
	lease          time.Duration
	wait           time.Duration // the longest wait of one poll
	requests       int           // concurrent requests of one call; zero means the default
	now            func() time.Time
	transport      func(http.RoundTripper) http.RoundTripper
}

const (
	defaultWait     = 5 * time.Second
	maxWait         = 20 * time.Second // SQS-F-42
	defaultRequests = 128
)

func collect(opts []Option) (options, error) {
	o := options{lease: defaultLease, wait: defaultWait, now: time.Now}
	for _, opt := range opts {
		if err := opt(&o); err != nil {
			return options{}, err
		}
	}
	if o.highThroughput && o.mode == standard {
		return options{}, broker.Errorf(broker.ErrInvalid, nil, "sqs: high throughput needs FIFO queues, so it can't be combined with fifo=false")
	}
	return o, nil
}

// parallel is how many requests one call may have in flight.
func (o *options) parallel() int { return cmp.Or(o.requests, defaultRequests) }

// FIFO sets the kind of every queue and topic on this connection. With true, .fifo is
// appended to a name that lacks it. With false, Ensure refuses settings that need FIFO.
// Default: a name without .fifo refers to the standard queue or, if there is none, to the
// FIFO queue.
func FIFO(on bool) Option {
	return func(o *options) error {
		o.mode = standard
		if on {
			o.mode = allFIFO
		}
		return nil
	}
}

// FanOutSNS makes each topic an SNS topic, with an SQS queue for each group. If client is
// nil, the adapter builds one with the SQS client's region, credentials and transport.
// It also uses the SQS client's BaseEndpoint, unless that is a host of AWS.
func FanOutSNS(client *sns.Client) Option {
	return func(o *options) error {
		o.layout = onlySNS
		o.snsClient = client
		return nil
	}
}

func withLayout(l layout) Option {
	return func(o *options) error { o.layout = l; return nil }
}

// Account is the 12-digit account that owns the queues and topics. With it the adapter
// needs neither sqs:GetQueueUrl nor a call to STS. Default: that of the credentials.
func Account(id string) Option {
	return func(o *options) error {
		if !accountID(id) {
			return broker.Errorf(broker.ErrInvalid, nil, "sqs: account %q, want 12 digits", id)
		}
		o.account = id
		return nil
	}
}

// Lease sets the visibility timeout that a receiver requests if it lacks permission to read
// the queue's setting and the caller has not set Entity.Lease. It must be whole seconds, up
// to 12 hours. Default: 30 s.
func Lease(d time.Duration) Option {
	return func(o *options) error {
		if d <= 0 || d > maxLease || d%time.Second != 0 {
			return broker.Errorf(broker.ErrInvalid, nil, "sqs: lease %s, want whole seconds up to %s", d, maxLease)
		}
		o.lease = d
		return nil
	}
}

// TrustDedupID makes the MessageDeduplicationId of another library's message its ID. Use
// it only if no producer ever gives two different messages the same value, because a
// dedup store drops the second. By default the ID is the MessageId.
func TrustDedupID() Option { return func(o *options) error { o.trustDedupID = true; return nil } }

// HighThroughput puts the FIFO queues and topics that Ensure creates in high-throughput mode,
// which raises their request quota. They then compare IDs only within a key (SQS-F-06).
func HighThroughput() Option {
	return func(o *options) error { o.highThroughput = true; return nil }
}

// PackKeys lets one request to a FIFO queue carry several messages of a key. If the service
// then refuses one of them and stores a later one, the key is permanently out of order. By
// default a request carries at most one message of a key, and the next is sent when that one
// is known to be stored.
func PackKeys() Option {
	return func(o *options) error { o.packKeys = true; return nil }
}

// PollWait is the longest time that one poll waits for a message: 0 to 20 seconds, in whole
// seconds. No poll waits for over a quarter of the lease. Close may have to wait this long for
// an open poll. Default: 5 s.
func PollWait(d time.Duration) Option {
	return func(o *options) error {
		if d < 0 || d > maxWait || d%time.Second != 0 {
			return broker.Errorf(broker.ErrInvalid, nil, "sqs: wait %s, want whole seconds up to %s", d, maxWait)
		}
		o.wait = d
		return nil
	}
}

// MaxRequests is how many requests of up to 10 messages one Publish, Receive or Settle may
// have in flight, and how many polls broker.Consume runs. Default: 128.
func MaxRequests(n int) Option {
	return func(o *options) error {
		if n < 1 {
			return broker.Errorf(broker.ErrInvalid, nil, "sqs: max-requests %d, want at least 1", n)
		}
		o.requests = n
		return nil
	}
}

// Clock sets the clock by which leases are counted, for an emulator whose clock a test
// advances. Default: the real time.
func Clock(c driver.Clock) Option {
	return func(o *options) error {
		if c == nil {
			return broker.Errorf(broker.ErrInvalid, nil, "sqs: the clock is nil")
		}
		o.now = c.Now
		return nil
	}
}

// WithTransport wraps the HTTP transport of the client that Dial creates, for metrics or for
// in-memory servers. New refuses it, because its client already exists.
func WithTransport(wrap func(http.RoundTripper) http.RoundTripper) Option {
	return func(o *options) error {
		if wrap == nil {
			return broker.Errorf(broker.ErrInvalid, nil, "sqs: the transport is nil")
		}
		o.transport = wrap
		return nil
	}
}
