package broker

import "net/url"

// fallbackTraits returns the traits that released programs get from a scheme alone. Such a program
// may import no adapter for the scheme: it connects by its own means, or only encodes CloudEvents.
// Its entities must keep their settings.
//
// These values are frozen. A new broker or a new default belongs in the adapter.
func fallbackTraits(scheme string, given url.Values) Traits {
	var t Traits
	switch scheme {
	case "sqs":
		t = Traits{Name: "aws_sqs", Limits: Limits{Body: 189 << 10}, DeadLetters: true}
		t.Parameters = map[string]string{"fanout": "sns"}

	case "pubsub":
		t = Traits{Name: "gcp_pubsub", Limits: Limits{Body: 9_800_000, Headers: 12 << 10}, DeadLetters: true, NoBacklog: true}

	case "servicebus":
		t = Traits{Name: "servicebus", CloudEvents: "amqp", Limits: Limits{Body: 255 << 10, Headers: 16 << 10}, DeadLetters: true}

	case "rabbitmq", "amqp", "amqps":
		t = Traits{Name: "rabbitmq", CloudEvents: "amqp", Limits: Limits{Body: 16 << 20, Headers: 16 << 10}}
		t.Parameters = map[string]string{"ordered-window": "256"}
		t.DeadLetters = given.Get("queue") != "classic" && given.Get("queue") != "stream"
		if given.Get("queue") == "stream" {
			t.Limits = Limits{Body: 1_000_000, Headers: 4 << 10}
		}
		t.AdjustEntity = func(e *Entity) {
			if e.Ordered {
				e.MaxDeliveries = 0
			}
		}

	case "nats":
		t = Traits{Name: "nats", CloudEvents: "nats", Limits: Limits{Body: 1_000_000, Headers: 16 << 10}}
		if retention := given.Get("retention"); retention == "" || retention == "limits" {
			t.Parameters = map[string]string{"max-age": "168h"}
		}
		t.AdjustEntity = func(e *Entity) {
			if e.Ordered {
				e.Partitions = 32
			}
		}

	case "kafka":
		t = Traits{Name: "kafka", CloudEvents: "kafka", Limits: Limits{Body: 1_000_000}, DeadLetters: given.Get("mode") == "share"}
		t.Parameters = map[string]string{"partitions": "12"}
		t.AdjustEntity = func(e *Entity) {
			if !e.Ordered {
				e.MaxDeliveries = 0
			}
		}

	case "mem":
		t = Traits{Name: "mem", Limits: Limits{Body: 1 << 20}, DeadLetters: true}
	}
	return t
}
