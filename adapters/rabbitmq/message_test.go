package rabbitmq

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/rabbittest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

const native = broker.NativePrefix + "rabbitmq-"

// foreign has every property, and every type of header, that another client can send.
func foreign() amqp.Publishing {
	return amqp.Publishing{MessageId: "m", ContentType: "application/json", ContentEncoding: "gzip", CorrelationId: "call-9", ReplyTo: "answers",
		Type: "OrderPaid", AppId: "shop", UserId: "guest", Priority: 3, Expiration: "600000", Timestamp: time.Unix(1700000000, 0), Body: []byte{0x1f, 0x8b},
		Headers: amqp.Table{"x-request-id": "r-1", "subject": "not the type", "bool": true, "int8": int8(-1), "uint8": uint8(1), "int16": int16(-2), "uint16": uint16(2),
			"int32": int32(-3), "uint32": uint32(3), "int64": int64(-4), "float32": float32(0.1), "float64": 1e100, "decimal": amqp.Decimal{Scale: 3, Value: -50},
			"bytes": []byte{0xff}, "time": time.Unix(1700000001, 0), "null": nil,
			"array": []any{"a", int32(1), int64(2), "\xff", []any{nil}},
			"table": amqp.Table{"$int8": "not a type", "inner": amqp.Table{"ü": []byte{0}, "null": nil, "bool": false}}}}
}

func TestForeignMessageSurvives(t *testing.T) {
	rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
		raw, c := v.Raw(t), dialVirtual(t, v)
		at.Ensure(t, c, orders)
		declareExchange(t, raw, "bridged", "topic", "order.*", "far")
		sent := foreign()
		must(t, raw.Publish(orders.Topic, "order.paid", true, false, sent))
		r := at.Subscribe(t, c, orders)
		first := at.ReceiveOne(t, r)
		for name, want := range map[string]string{broker.HeaderContentType: "application/json", broker.HeaderContentEncoding: "gzip", broker.HeaderCorrelationID: "call-9",
			broker.HeaderReplyTo: "answers", broker.HeaderSubject: "not the type", native + "type": "OrderPaid", native + "app-id": "shop", native + "user-id": "guest",
			native + "priority": "3", native + "expiration": "600000", native + "routing-key": "order.paid",
			"x-request-id": "r-1", "decimal": "-0.050", "array": `["a",1,{"$int64":"2"},{"$string":"/w=="},[null]]`} {
			if got := first.Headers.Get(name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
		same := func(step string, d *broker.Delivery, topic string) {
			t.Helper()
			sorted := func(hs broker.Headers) broker.Headers {
				return slices.SortedFunc(slices.Values(driver.Unmarked(slices.Clone(hs))), func(a, b broker.Header) int { return strings.Compare(a.Key, b.Key) })
			}
			if !slices.Equal(sorted(d.Headers), sorted(first.Headers)) || d.Topic != topic || d.Route != "order.paid" {
				t.Errorf("%s: topic %s, route %s, headers\n%q, want\n%q", step, d.Topic, d.Route, d.Headers, first.Headers)
			}
		}
		same("received", first, orders.Topic)
		_, err := first.Nack(t.Context(), time.Second)
		must(t, err)
		d := at.ReceiveOne(t, r)
		same("retried", d, orders.Topic)
		_, err = d.DeadLetter(t.Context(), "garbled")
		must(t, err)
		time.Sleep(time.Hour) // the message's expiration must not apply to the dead-lettered copy
		d = at.ReceiveOne(t, at.Subscribe(t, c, orders.DeadLetters()))
		same("dead-lettered", d, orders.DeadLetter)

		at.Publish(t, at.OpenPublisher(t, c, "bridged"), d.Message)
		far := at.ReceiveOne(t, at.OpenReceiver(t, c, "far"))
		same("published again", far, "bridged")
		var got *amqp.Delivery
		far.As(&got)
		for name, want := range sent.Headers {
			if value, ok := got.Headers[name]; !ok || !reflect.DeepEqual(value, want) {
				t.Errorf("header %s is %#v, want %#v", name, value, want)
			}
		}
		if got.ContentType != sent.ContentType || got.ContentEncoding != sent.ContentEncoding || got.CorrelationId != sent.CorrelationId || got.ReplyTo != sent.ReplyTo ||
			got.Type != sent.Type || got.AppId != sent.AppId || got.Priority != sent.Priority || got.Expiration != "" || !got.Timestamp.Equal(sent.Timestamp) {
			t.Errorf("properties %+v", got)
		}
	})
}

// A value that a native field can't hold, or that would close the channel, travels as a header.
func TestHeadersThatNoFieldHolds(t *testing.T) {
	for _, kind := range []config.Kind{config.Quorum, config.Stream} {
		t.Run(kind.String(), func(t *testing.T) {
			rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
				c := dialVirtual(t, v, queues(kind))
				at.Ensure(t, c, orders)
				p, r := at.OpenPublisher(t, c, orders.Topic), at.Subscribe(t, c, orders)
				for _, hs := range []broker.Headers{
					{{Key: broker.HeaderSubject, Value: "s"}, {Key: broker.HeaderContentType, Value: "text/plain"}},
					{{Key: broker.HeaderCorrelationID, Value: strings.Repeat("c", 300)}, {Key: broker.HeaderContentType, Value: "\xff"}},
					{{Key: broker.HeaderReplyTo, Value: "amq.rabbitmq.reply-to"}},
					{{Key: native + "user-id", Value: "somebody else"}},
					{{Key: native + "priority", Value: "256"}, {Key: native + "routing-key", Value: strings.Repeat("k", 300)}},
					{{Key: native + "header", Value: "AAAA"}, {Key: native + "group-sequence", Value: "first"}, {Key: native + "message-id", Value: "other"}},
					{{Key: "a", Value: "many"}, {Key: "b", Value: "1"}, {Key: "c", Value: "{"}, {Key: broker.HeaderTypes, Value: "a=int32&b=other%3Atype&c=rabbitmq%3Atable"}},
					{{Key: "t", Value: "2024-01-02T03:04:05.000000001Z"}, {Key: broker.HeaderTypes, Value: "t=timestamp"}},
					{{Key: broker.HeaderBodyType, Value: broker.BodyNull}},
					{{Key: broker.HeaderBodyType, Value: "rabbitmq:amqp-value"}},
				} {
					at.Publish(t, p, broker.Message{ID: "m", Headers: hs})
					if d := at.ReceiveOne(t, r); !slices.Equal(d.Headers, hs) {
						t.Errorf("sent %q, got %q", hs, d.Headers)
					}
				}
			})
		})
	}
}

func TestInvalidExpirationIsRefused(t *testing.T) {
	rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
		raw, c := v.Raw(t), dialVirtual(t, v)
		declareQueue(t, raw, "in", nil)
		p := at.OpenPublisher(t, c, "/in")
		for _, h := range []broker.Header{
			{Key: native + "expiration", Value: "1s"},
			{Key: native + "expiration", Value: "315360000001"},
		} {
			receipts, _ := p.Publish(t.Context(), broker.Message{ID: "refused", Headers: broker.Headers{h}})
			if err := receipts[0].Err; !errors.Is(err, broker.ErrInvalid) || !strings.Contains(err.Error(), h.Key) {
				t.Errorf("%v: got %v, want ErrInvalid with the header's name", h, err)
			}
		}

		const sixtyDays = "5184000000" // more than 32 bits
		at.Publish(t, p, broker.Message{ID: "valid", Headers: broker.Headers{{Key: native + "expiration", Value: sixtyDays}}})
		d, _, err := raw.Get("in", true)
		must(t, err)
		if d.MessageId != "valid" || d.Expiration != sixtyDays {
			t.Errorf("the queue has %q with the expiration %q, want the valid message with %s", d.MessageId, d.Expiration, sixtyDays)
		}
	})
}

// v0.9.0 has published such headers. A bridge must be able to move its messages.
func TestDeliveryWithAnInvalidExpirationCanBeForwarded(t *testing.T) {
	rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
		raw, c := v.Raw(t), dialVirtual(t, v)
		declareQueue(t, raw, "in", nil)
		must(t, raw.Publish("", "in", true, false, amqp.Publishing{MessageId: "m", Headers: amqp.Table{native + "expiration": "1s"}}))
		d := at.ReceiveOne(t, at.OpenReceiver(t, c, "in"))
		if got := d.Headers.Get(native + "expiration"); got != "1s" {
			t.Fatalf("the header is %q, want 1s", got)
		}
		at.Publish(t, at.OpenPublisher(t, c, "/in"), d.Message)
	})
}

func TestHeadersChangedInTransit(t *testing.T) {
	rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
		raw, c := v.Raw(t), dialVirtual(t, v)
		declareQueue(t, raw, "in", nil)
		declareQueue(t, raw, "out", nil)
		at.Publish(t, at.OpenPublisher(t, c, "/in"), broker.Message{ID: "m", Headers: broker.Headers{{Key: "z", Value: "1"}, {Key: "tier", Value: "1"},
			{Key: "gone", Value: "g"}, {Key: "x-old", Value: "o"}, {Key: "z", Value: "2"}, {Key: broker.HeaderTypes, Value: "tier=int32"}}})
		d, _, err := raw.Get("in", true)
		must(t, err)
		d.Headers["tier"], d.Headers["zone"] = "gold", int8(4)
		delete(d.Headers, "gone")
		delete(d.Headers, "x-old") // a stored message may have x- headers only in its envelope
		must(t, raw.Publish("", "out", true, false, amqp.Publishing{MessageId: d.MessageId, Headers: d.Headers}))
		want := "[{z 1} {x-old o} {z 2} {tier gold} {zone 4} {onceline-types zone=int8}]"
		if got := fmt.Sprint(at.ReceiveOne(t, at.OpenReceiver(t, c, "out")).Headers); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// A message that the broker dead-lettered keeps its reason over a retry.
func TestBrokersReasonSurvivesRetry(t *testing.T) {
	rabbittest.Run(t, func(t *testing.T, v *rabbittest.Virtual) {
		raw := v.Raw(t)
		declareExchange(t, raw, "dlx", "fanout", "", "dead")
		declareQueue(t, raw, "q", amqp.Table{"x-dead-letter-exchange": "dlx", "x-message-ttl": int32(1)})
		must(t, raw.Publish("", "q", true, false, amqp.Publishing{MessageId: "m"}))
		r := at.OpenReceiver(t, dialVirtual(t, v), "dead")
		_, err := at.ReceiveOne(t, r).Nack(t.Context(), time.Second)
		must(t, err)
		if hs := at.ReceiveOne(t, r).Headers; hs.Get(driver.HeaderReason) != "expired" || hs.Get(driver.HeaderSource) != "q" {
			t.Errorf("headers %q", hs)
		}
	})
}
