package queue

import (
	"context"
	"net"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/rabbittest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
	"github.com/onceline/onceline/internal/testing/sidebyside"
	"github.com/onceline/onceline/localstack/fault"
	emulator "github.com/onceline/onceline/localstack/rabbitmq"
)

func TestMain(m *testing.M) {
	sidebyside.Tests(6)
	rabbittest.Main(m)
}

// host is a broker to test against.
type host struct {
	*emulator.Server // nil for a real one
	addr             string
	listener         *gate
	virtual          *rabbittest.Virtual // nil over TCP
}

// gate is a listener whose connections can be cut.
type gate struct {
	net.Listener
	conns chan net.Conn
}

func (g *gate) Accept() (net.Conn, error) {
	c, err := g.Listener.Accept()
	if err == nil {
		g.conns <- c
	}
	return c, err
}

// cut closes all connections that were accepted so far.
func (h *host) cut() {
	for {
		select {
		case c := <-h.listener.conns:
			_ = c.Close()
		default:
			return
		}
	}
}

// emulate starts an emulator for one test.
func emulate(t testing.TB, options ...emulator.Option) *host {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := &host{emulator.New(options...), l.Addr().String(), &gate{l, make(chan net.Conn, 10000)}, nil}
	at.ServeOn(t, h.Server, h.listener)
	return h
}

// virtually runs a test with an emulator in virtual time.
func virtually(t *testing.T, test func(*testing.T, *host), options ...emulator.Option) {
	rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
		test(t, &host{v.Server, "localhost", &gate{conns: make(chan net.Conn, 10000)}, v})
	}, options...)
}

func (h *host) connect(ctx context.Context, network, address string) (net.Conn, error) {
	if h.virtual == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	c, err := h.virtual.Connect(ctx, network, address)
	if err == nil {
		h.listener.conns <- c
	}
	return c, err
}

func (h *host) url(parameters ...string) string {
	return "rabbitmq://" + h.addr + "/?" + strings.Join(parameters, "&")
}

// dial opens a connection; the test closes it.
func (h *host) dial(t testing.TB, opts ...config.Option) broker.Conn {
	t.Helper()
	return dialURL(t, h.url(), append([]config.Option{config.Dialer(h.connect)}, opts...)...)
}

func dialURL(t testing.TB, url string, opts ...config.Option) broker.Conn {
	t.Helper()
	c, err := dialErr(t.Context(), url, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { at.Close(t, c) })
	return c
}

// raw is a connection of the SDK's own, to look from outside.
func (h *host) raw(t testing.TB) *amqp.Channel {
	t.Helper()
	c, err := amqp.DialConfig("amqp://guest:guest@"+h.addr+"/", amqp.Config{
		Dial: func(network, address string) (net.Conn, error) { return h.connect(t.Context(), network, address) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

// ready is how many messages of a queue wait for a consumer.
func ready(t testing.TB, ch *amqp.Channel, queue string) int {
	t.Helper()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	return q.Messages
}

// inject arms a fault of the emulator.
func (h *host) inject(f fault.Fault) *fault.Injection { return h.Faults().Inject(f, nil) }

// dialErr connects as the public package does.
func dialErr(ctx context.Context, url string, opts ...config.Option) (broker.Conn, error) {
	s, err := rabbittest.Settings(url, opts...)
	if err != nil {
		return nil, err
	}
	c, err := Dial(ctx, s)
	if err != nil {
		return nil, err
	}
	return driver.New(c), nil
}

func dialVirtual(t *testing.T, v *rabbittest.Virtual, opts ...config.Option) broker.Conn {
	t.Helper()
	return dialURL(t, "rabbitmq://localhost/", append(opts, config.Dialer(v.Connect))...)
}
