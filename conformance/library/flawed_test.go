package library

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/onceline/onceline/adapters/rabbitmq"
	"github.com/onceline/onceline/adapters/sqs"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/memnet"
)

// flaw is a deliberate defect of a test library.
type flaw string

const (
	none               flaw = "has no flaw"
	ignoresErrors      flaw = "ignores publish errors"
	inventsIDs         flaw = "gives each attempt a new ID"
	neverFlushes       flaw = "drops its buffer on Close"
	publishesNothing   flaw = "publishes nothing"
	acksFailures       flaw = "acks after a failure"
	acksFirst          flaw = "acks before the handler"
	neverExtends       flaw = "never extends a lease"
	acksAtTimeout      flaw = "acks when it gives up on a handler"
	abandonsAtShutdown flaw = "sends no ack once it shuts down"
	acksAtShutdown     flaw = "acks the messages in flight when it shuts down"
	skipsBacklog       flaw = "skips the messages from before its start"
	neverAcks          flaw = "never acks"
	retriesLate        flaw = "has an idle retry queue, and nacks after a delay"
	transient          flaw = "publishes transient messages"
	unconfirmed        flaw = "publishes without confirms"
	acksCumulatively   flaw = "acks all earlier messages too"
	acksOutOfOrder     flaw = "acks all earlier messages too, and some messages twice"
	acksAutomatically  flaw = "consumes without acks"
	ignoresReturns     flaw = "ignores unroutable messages"
	neverRepeatsAcks   flaw = "can't repeat a lost ack"
	acksInOrder        flaw = "holds back acks behind a running handler"
	ownQueuePerProcess flaw = "consumes from a new queue after each start"
)

// onSQS returns a library on an SQS FIFO queue. Without a flaw it is safe in every claim.
func onSQS(f flaw) Library {
	network := new(memnet.Network)
	l := Library{Broker: localstack.SQSName, Parameters: "fifo=true", network: network}
	l.connect = func(ctx context.Context, url string) (broker.Conn, error) {
		return sqs.Dial(ctx, url, sqs.WithTransport(func(rt http.RoundTripper) http.RoundTripper {
			rt.(*http.Transport).DialContext = network.DialContext
			return rt
		}))
	}
	l.Open = func(ctx context.Context, e Endpoint) (Client, error) {
		conn, err := l.connect(ctx, e.URL)
		return &sqsClient{flaw: f, conn: conn, queue: e.Subscription}, err
	}
	return l
}

type sqsClient struct {
	flaw      flaw
	conn      broker.Conn
	queue     string
	publisher broker.Publisher
}

func (c *sqsClient) Publish(ctx context.Context, id string, body []byte) (err error) {
	if c.publisher == nil {
		if c.publisher, err = c.conn.OpenPublisher(ctx, c.queue, broker.PublishAtMostOnce()); err != nil {
			return err
		}
	}
	m := broker.Message{ID: id, Body: body}
	switch c.flaw {
	case publishesNothing:
		return nil
	case inventsIDs:
		m.ID = rand.Text()
	case neverFlushes:
		time.AfterFunc(time.Second, func() { _, _ = c.publisher.Publish(context.Background(), m) })
		return nil
	}
	_, err = c.publisher.Publish(ctx, m)
	if c.flaw == ignoresErrors {
		return nil
	}
	return err
}

func (c *sqsClient) Subscribe(ctx context.Context, handle func([]byte) error) error {
	started := time.Now()
	receiver, err := c.conn.OpenReceiver(ctx, c.queue)
	if err != nil {
		return err
	}
	if c.flaw == neverExtends || c.flaw == neverAcks {
		return c.receiveByHand(ctx, receiver, handle)
	}
	return broker.Consume(ctx, receiver, func(handlerCtx context.Context, d *broker.Delivery) error {
		if c.flaw == skipsBacklog && !d.Time.After(started) {
			return nil
		}
		if c.flaw == acksFirst {
			_, _ = d.Ack(handlerCtx)
		}
		result := make(chan error, 1)
		go func() { result <- handle(d.Body) }()
		var giveUp <-chan time.Time
		var shutdown <-chan struct{}
		switch c.flaw {
		case acksAtTimeout:
			giveUp = time.After(lease)
		case acksAtShutdown, abandonsAtShutdown:
			shutdown = ctx.Done()
		}
		select {
		case err := <-result:
			if c.flaw != acksFailures {
				return err
			}
		case <-giveUp:
		case <-shutdown:
			if c.flaw == abandonsAtShutdown {
				return ctx.Err()
			}
		}
		return nil
	}, broker.ConsumeOptions{ErrorHook: func(error) {}})
}

func (c *sqsClient) receiveByHand(ctx context.Context, receiver broker.Receiver, handle func([]byte) error) error {
	for {
		ds, err := receiver.Receive(ctx, 1)
		if err != nil {
			return err
		}
		if handle(ds[0].Body) == nil && c.flaw != neverAcks {
			_, _ = ds[0].Ack(ctx)
		}
	}
}

func (c *sqsClient) Close() error { return c.conn.Close(context.Background()) }

// onRabbitMQ returns a library that uses RabbitMQ's own SDK on a classic queue.
func onRabbitMQ(f flaw) Library {
	network := new(memnet.Network)
	l := Library{Broker: localstack.RabbitMQName, Parameters: "queue=classic", network: network}
	l.connect = func(ctx context.Context, url string) (broker.Conn, error) {
		return rabbitmq.Dial(ctx, url, rabbitmq.Dialer(network.DialContext))
	}
	l.Open = func(ctx context.Context, e Endpoint) (Client, error) {
		conn, err := amqp.DialConfig("amqp://"+e.Address, amqp.Config{Dial: func(kind, address string) (net.Conn, error) { return network.DialContext(ctx, kind, address) }})
		if err != nil {
			return nil, err
		}
		channel, err := conn.Channel()
		if err == nil && f != unconfirmed {
			err = channel.Confirm(false)
		}
		return &rabbitClient{f, e, conn, channel}, err
	}
	return l
}

type rabbitClient struct {
	flaw     flaw
	endpoint Endpoint
	conn     *amqp.Connection
	channel  *amqp.Channel
}

func (c *rabbitClient) Publish(ctx context.Context, _ string, body []byte) error {
	m := amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}
	if c.flaw == transient {
		m.DeliveryMode = amqp.Transient
	}
	confirm, err := c.channel.PublishWithDeferredConfirmWithContext(ctx, c.endpoint.Topic, "", false, false, m)
	if err == nil && confirm != nil && !confirm.Wait() {
		err = errors.New("not confirmed")
	}
	return err
}

func (c *rabbitClient) Subscribe(ctx context.Context, handle func([]byte) error) error {
	if c.flaw == ownQueuePerProcess {
		// The queue outlives a crash for a while, but the next process doesn't know its name.
		name := rand.Text()
		_, err := c.channel.QueueDeclare(name, true, false, false, false, nil)
		if err = errors.Join(err, c.channel.QueueBind(name, "", c.endpoint.Topic, false, nil)); err != nil {
			return err
		}
		c.endpoint.Subscription = name
		defer func() { _, _ = c.channel.QueueDelete(name, false, false, false) }()
	}
	deliveries, err := c.channel.ConsumeWithContext(ctx, c.endpoint.Subscription, "", c.flaw == acksAutomatically, false, false, false, nil)
	if err != nil {
		return err
	}
	if c.flaw == retriesLate {
		if _, err := c.channel.QueueDeclare("retries", true, false, false, false, nil); err != nil {
			return err
		}
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	previous := make(chan struct{})
	close(previous)
	for d := range deliveries {
		earlier, done := previous, make(chan struct{})
		previous = done
		handlers.Go(func() {
			defer close(done)
			err := handle(d.Body)
			if c.flaw == acksInOrder {
				<-earlier
			}
			switch {
			case c.flaw == acksAutomatically:
			case c.flaw == acksOutOfOrder && err == nil:
				// An ack for a tag that a later tag's ack has covered closes the channel.
				if d.DeliveryTag%2 == 0 {
					time.Sleep(time.Duration(d.DeliveryTag) * time.Millisecond)
				}
				_ = d.Ack(true)
			case err == nil:
				_ = d.Ack(c.flaw == acksCumulatively)
			default:
				time.Sleep(10 * time.Second)
				_ = d.Nack(false, true)
			}
		})
	}
	return amqp.ErrClosed
}

func (c *rabbitClient) Close() error { return c.conn.Close() }
