package rabbitmq

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/broker/driver"
)

// Kind is the kind of queue behind a subscription.
type Kind uint8

// The three kinds.
const (
	Quorum  Kind = iota // replicated, counts deliveries; the default
	Classic             // on one node, doesn't count deliveries
	Stream              // a log, read over the stream protocol
)

func (k Kind) String() string { return config.Kind(k).String() }

// Option is an option of [Dial] and [New]. It overrides the URL parameter that its
// comment names. A value out of range is broker.ErrInvalid.
type Option func(*settings) error

type settings config.Settings

func option(o config.Option) Option {
	return func(s *settings) error { return o((*config.Settings)(s)) }
}

// Queues sets the kind of queue that Ensure creates. Stream selects the stream protocol.
// Parameter queue. Default: Quorum, and Ensure accepts an existing classic queue with a warning.
func Queues(k Kind) Option { return option(config.Queues(config.Kind(k))) }

// StreamPort sets the port of the stream protocol on every host of the URL. Parameter
// stream-port. Default: 5552, or 5551 with TLS. A nonstandard port in the URL is tried first.
func StreamPort(port int) Option { return option(config.StreamPort(port)) }

// Window gives each receiver a standing consumer that prefetches n messages. That saves
// two round trips per Receive, but other consumers can't get the prefetched messages, and
// their leases run. Parameter window. Default: 0, fetch only what Receive asks for.
func Window(n int) Option { return option(config.Window(n)) }

// OrderedWindow lets the receiver of an ordered subscription hold n messages, so that their
// keys run in parallel. All receivers of a quorum queue must use the same n, and the queue
// must have no delivery limit. Parameter ordered-window. Default: 1.
func OrderedWindow(n int) Option { return option(config.OrderedWindow(n)) }

// MaxInFlight limits the unconfirmed messages of one publisher. Publish sends the rest as
// confirms arrive. Parameter max-in-flight. Default: 1024.
func MaxInFlight(n int) Option { return option(config.MaxInFlight(n)) }

// MaxBody sets the largest body, in bytes, that Publish accepts. Keep it within the node's
// max_message_size, which the protocol doesn't report: a larger body closes the channel
// and makes every message in flight Unknown. Parameter max-body. Default: 16 MiB (RMQ-F-24).
func MaxBody(n int) Option { return option(config.MaxBody(n)) }

// ConsumerTimeout states the nodes' consumer timeout, which the protocol doesn't report.
// It is the lease of a subscription without Entity.Lease; zero means none. Parameter
// consumer-timeout. Default: 30 minutes (RMQ-F-13).
func ConsumerTimeout(d time.Duration) Option { return option(config.ConsumerTimeout(d)) }

// Heartbeat sets the heartbeat interval, in whole seconds. A connection is dead after two
// missed heartbeats. Parameter heartbeat. Default: 10 s.
func Heartbeat(d time.Duration) Option { return option(config.Heartbeat(d)) }

// Name sets the connection's name in the management UI. Parameter name.
func Name(name string) Option { return option(config.Name(name)) }

// Clock sets the clock for leases, for tests. Default: real time.
func Clock(c driver.Clock) Option { return option(config.Clock(c)) }

// TLS turns TLS on, and replaces the configuration that the URL's parameters describe.
func TLS(c *tls.Config) Option { return option(config.TLS(c)) }

// Credentials replaces the URL's user and password by a function, for passwords that rotate
// and OAuth 2 tokens that expire. It is called concurrently, for each connect and once a
// minute for each open connection, so it should cache. A new password of the same user is
// passed to open connections. A refused login on a reconnect is retried instead of ending
// Consume. See also the parameter password-file. [New] ignores this option.
func Credentials(get func(ctx context.Context) (user, password string, err error)) Option {
	return option(config.Credentials(get))
}

// RejectDeadLetters makes the DeadLetter action reject a message, so that the queue's own
// dead-letter exchange moves it. That needs only the read permission, but loses the reason.
// The broker drops the message if the queue has no such exchange. Streams ignore this
// option. Parameter dead-letter=reject. Default: publish a confirmed copy.
func RejectDeadLetters() Option { return option(config.RejectDeadLetters()) }

// Dialer replaces the TCP dialer, for tests and proxies.
func Dialer(dial func(ctx context.Context, network, address string) (net.Conn, error)) Option {
	return option(config.Dialer(dial))
}

// Logger sets the logger for lost connections and failed reconnects. Default: slog.Default().
func Logger(l *slog.Logger) Option { return option(config.Logger(l)) }
