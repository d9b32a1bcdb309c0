package broker_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/onceline/onceline/broker"
)

func init() {
	broker.RegisterTraits("described", func(u *url.URL) broker.Traits {
		return broker.Traits{Name: "product", DeadLetters: u.Query().Has("limit")}
	})
}

func TestTraitsOfAsksTheAdapter(t *testing.T) {
	traits := broker.TraitsOf("Described+TLS://user:s3cret@b:2,a:1/shop?limit=5")
	if !traits.DeadLetters || traits.Identity != "product://a:1,b:2/shop" {
		t.Errorf("the traits are %+v", traits)
	}
	if traits := broker.TraitsOf("described"); traits.Name != "product" || traits.DeadLetters {
		t.Errorf("the traits of the bare scheme are %+v", traits)
	}
}

func TestReleasedSchemesKeepTheirSettingsWithoutAnAdapter(t *testing.T) {
	for url, want := range map[string]string{
		"sqs://":                      "aws_sqs 193536 0 map[fanout:sns] true 100/0 100/0",
		"pubsub:///p":                 "gcp_pubsub 9800000 12288 map[] true 100/0 100/0",
		"servicebus://a":              "servicebus 261120 16384 map[] true 100/0 100/0",
		"amqps://a":                   "rabbitmq 16777216 16384 map[ordered-window:256] true 100/0 0/0",
		"amqp://a?queue=classic":      "rabbitmq 16777216 16384 map[ordered-window:256] false 100/0 0/0",
		"rabbitmq://a?queue=stream":   "rabbitmq 1000000 4096 map[ordered-window:256] false 100/0 0/0",
		"nats+tls://a":                "nats 1000000 16384 map[max-age:168h] false 100/0 100/32",
		"nats://a?retention=interest": "nats 1000000 16384 map[] false 100/0 100/32",
		"kafka://a":                   "kafka 1000000 0 map[partitions:12] false 0/0 100/0",
		"kafka://a?mode=share":        "kafka 1000000 0 map[partitions:12] true 0/0 100/0",
		"kafka+tls://a":               "kafka 1000000 0 map[partitions:12] false 0/0 100/0",
		"SQS":                         "aws_sqs 193536 0 map[fanout:sns] true 100/0 100/0",
		"other://a":                   "0 0 map[] false 100/0 100/0",
		"mem://a":                     "mem 1048576 0 map[] true 100/0 100/0",
	} {
		traits := broker.TraitsOf(url)
		got := fmt.Sprintln(traits.Name, traits.Limits.Body, traits.Limits.Headers, traits.Parameters, traits.DeadLetters)
		got = strings.TrimSpace(got)
		for _, ordered := range []bool{false, true} {
			e := broker.Entity{Topic: "orders", Group: "billing", Ordered: ordered, MaxDeliveries: 100}
			if traits.AdjustEntity != nil {
				traits.AdjustEntity(&e)
			}
			got += fmt.Sprintf(" %d/%d", e.MaxDeliveries, e.Partitions)
		}
		if got != want {
			t.Errorf("%s has %q, want %q", url, got, want)
		}
	}
}
