package main

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus"
	"github.com/Azure/azure-sdk-for-go/sdk/messaging/azservicebus/admin"
	"github.com/IBM/sarama"
	"github.com/nats-io/nats.go"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/onceline/onceline/conformance/library"
	"github.com/onceline/onceline/internal/testing/testnet"
	"github.com/onceline/onceline/localstack"
)

// reproductions has a test for each broker and claim with a loss. None uses an Onceline adapter.
var reproductions = map[string]func(*testing.T, setting){
	"nats consume.slow-failure":          natsAcksAnUnfinishedMessage,
	"kafka consume.first-start":          kafkaGroupSkipsAMessage,
	"rabbitmq publish.broker-crash":      rabbitMQCrashEmptiesTheQueue,
	"rabbitmq publish.no-subscription":   rabbitMQDropsAnUnroutableMessage,
	"pubsub publish.no-subscription":     pubSubDropsAMessage,
	"servicebus publish.no-subscription": serviceBusDropsAMessage,
}

func TestLossesWithVendorSDK(t *testing.T) {
	for _, l := range losses {
		for _, s := range subjects {
			if s.broker != l.broker || !slices.Contains(l.columns, s.column) {
				continue
			}
			for _, claim := range l.claims {
				t.Run(s.name()+"/"+claim, func(t *testing.T) {
					t.Parallel()
					reproduce := reproductions[l.broker+" "+claim]
					if reproduce == nil {
						t.Fatal("no test reproduces this loss")
					}
					reproduce(t, start(t, s))
				})
			}
		}
	}
}

// setting is an empty emulator and the subject that is tested on it.
type setting struct {
	library.Endpoint
	emulator localstack.Emulator
	subject  subject
}

func start(t *testing.T, s subject) setting {
	stack, err := localstack.Start(t.Context(), s.broker)
	must(t, err)
	t.Cleanup(func() { must(t, stack.Close(context.Background())) })
	e := stack.Emulator(s.broker)
	return setting{library.Endpoint{Address: e.Address(), URL: testnet.WithKey(e.URL()), Topic: "orders", Group: "billing", Subscription: "billing"}, e, s}
}

func (s setting) open(t *testing.T) library.Client {
	client, err := s.subject.open(context.Background(), s.Endpoint)
	must(t, err)
	t.Cleanup(func() { _ = client.Close() }) // fails if the test has killed the broker
	return client
}

func (s setting) subscribe(t *testing.T, handle func([]byte) error) {
	client, done := s.open(t), make(chan struct{})
	go func() {
		defer close(done)
		if err := client.Subscribe(t.Context(), handle); t.Context().Err() == nil {
			t.Errorf("Subscribe returned %v", err)
		}
	}()
	t.Cleanup(func() { <-done })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually polls the broker's state until done returns true.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("gave up waiting until %s", what)
		}
	}
}

func natsAcksAnUnfinishedMessage(t *testing.T, s setting) {
	conn, err := nats.Connect(s.Address, nats.Timeout(time.Minute))
	must(t, err)
	defer conn.Close()
	js, err := conn.JetStream()
	must(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: s.Topic, Subjects: []string{s.Topic}})
	must(t, err)
	must(t, s.open(t).Publish(t.Context(), "a", []byte("a")))
	s.subscribe(t, func([]byte) error {
		<-t.Context().Done()
		return errors.New("never handled")
	})
	eventually(t, "the server has an ack for the message", func() (acked bool) {
		for consumer := range js.Consumers(s.Topic) {
			acked = acked || consumer.AckFloor.Stream == 1 && consumer.NumAckPending == 0
		}
		return acked
	})
}

func kafkaGroupSkipsAMessage(t *testing.T, s setting) {
	cluster, err := sarama.NewClusterAdmin([]string{s.Address}, nil)
	must(t, err)
	defer cluster.Close()
	must(t, cluster.CreateTopic(s.Topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
	producer := s.open(t)
	must(t, producer.Publish(t.Context(), "early", []byte("early")))
	var handledEarly atomic.Bool
	s.subscribe(t, func(body []byte) error {
		handledEarly.CompareAndSwap(false, string(body) == "early")
		return nil
	})
	eventually(t, "the group has committed past the message", func() bool {
		must(t, producer.Publish(t.Context(), "late", []byte("late")))
		offsets, err := cluster.ListConsumerGroupOffsets(s.Subscription, map[string][]int32{s.Topic: {0}})
		return err == nil && offsets.GetBlock(s.Topic, 0) != nil && offsets.GetBlock(s.Topic, 0).Offset > 1
	})
	if handledEarly.Load() {
		t.Error("the message was handled")
	}
}

// declareRabbitMQ declares the exchange and, if wanted, the queue. It returns the queue's length.
func declareRabbitMQ(t *testing.T, s setting, withQueue bool) int {
	conn, err := amqp.Dial(amqpURL(s.Endpoint))
	must(t, err)
	defer conn.Close()
	channel, err := conn.Channel()
	must(t, err)
	must(t, channel.ExchangeDeclare(s.Topic, "fanout", true, false, false, false, nil))
	if !withQueue {
		return 0
	}
	queue, err := channel.QueueDeclare(s.Subscription, true, false, false, false, nil)
	must(t, err)
	must(t, channel.QueueBind(s.Subscription, "", s.Topic, false, nil))
	return queue.Messages
}

func rabbitMQCrashEmptiesTheQueue(t *testing.T, s setting) {
	declareRabbitMQ(t, s, true)
	must(t, s.open(t).Publish(t.Context(), "a", []byte("a")))
	must(t, s.emulator.Kill(t.Context()))
	if n := declareRabbitMQ(t, s, true); n != 0 {
		t.Errorf("the queue has %d messages", n)
	}
}

func rabbitMQDropsAnUnroutableMessage(t *testing.T, s setting) {
	declareRabbitMQ(t, s, false)
	producer := s.open(t)
	must(t, producer.Publish(t.Context(), "a", []byte("a")))
	must(t, producer.Close())
	declareRabbitMQ(t, s, true)
	if n := declareRabbitMQ(t, s, true); n != 0 {
		t.Errorf("the queue has %d messages", n)
	}
}

// pubSubDropsAMessage uses only the SDK, because the loss doesn't depend on the library.
func pubSubDropsAMessage(t *testing.T, s setting) {
	ctx := t.Context()
	conn, err := dialGRPC(s.Endpoint)
	must(t, err)
	defer conn.Close()
	publisher, subscriber := pubsubpb.NewPublisherClient(conn), pubsubpb.NewSubscriberClient(conn)
	topic, err := publisher.CreateTopic(ctx, &pubsubpb.Topic{Name: "projects/survey/topics/orders"})
	must(t, err)
	publish := func(body string) {
		_, err := publisher.Publish(ctx, &pubsubpb.PublishRequest{Topic: topic.Name, Messages: []*pubsubpb.PubsubMessage{{Data: []byte(body)}}})
		must(t, err)
	}
	publish("early")
	subscription, err := subscriber.CreateSubscription(ctx, &pubsubpb.Subscription{Name: "projects/survey/subscriptions/billing", Topic: topic.Name})
	must(t, err)
	publish("late")
	pulled, err := subscriber.Pull(ctx, &pubsubpb.PullRequest{Subscription: subscription.Name, MaxMessages: 10})
	must(t, err)
	if ms := pulled.ReceivedMessages; len(ms) != 1 || string(ms[0].Message.Data) != "late" {
		t.Errorf("pulled %v", ms)
	}
}

// plainHTTP sends the SDK's HTTPS requests to the emulator without TLS.
type plainHTTP struct{}

func (plainHTTP) Do(r *http.Request) (*http.Response, error) {
	r.URL.Scheme = "http"
	return http.DefaultClient.Do(r)
}

// serviceBusDropsAMessage uses only the SDK, because the loss doesn't depend on the library.
func serviceBusDropsAMessage(t *testing.T, s setting) {
	ctx := t.Context()
	options := new(admin.ClientOptions)
	options.Transport = plainHTTP{}
	management, err := admin.NewClientFromConnectionString(serviceBusConnectionString(s.Endpoint), options)
	must(t, err)
	_, err = management.CreateTopic(ctx, s.Topic, nil)
	must(t, err)
	client, err := newServiceBusClient(s.Endpoint)
	must(t, err)
	defer client.Close(ctx)
	sender, err := client.NewSender(s.Topic, nil)
	must(t, err)
	must(t, sender.SendMessage(ctx, &azservicebus.Message{Body: []byte("early")}, nil))
	_, err = management.CreateSubscription(ctx, s.Topic, s.Subscription, nil)
	must(t, err)
	must(t, sender.SendMessage(ctx, &azservicebus.Message{Body: []byte("late")}, nil))
	receiver, err := client.NewReceiverForSubscription(s.Topic, s.Subscription, nil)
	must(t, err)
	ms, err := receiver.PeekMessages(ctx, 10, nil)
	must(t, err)
	if len(ms) != 1 || string(ms[0].Body) != "late" {
		t.Errorf("the subscription has %d messages", len(ms))
	}
}
