package main

// loss explains a known message loss on a broker. It applies to each library
// configuration in columns, for each claim in claims.
type loss struct {
	broker          string
	columns, claims []string
	cause, remedy   string // in Markdown
}

// losses lists the known message losses. The survey fails if its results differ
// from this list. TestLossesWithVendorSDK confirms each entry.
var losses = []loss{
	{
		broker: "nats", columns: []string{"Watermill", "Watermill durable"}, claims: []string{"consume.slow-failure"},
		cause:  "Watermill's callback returns after `AckWaitTimeout`, 30 s by default. nats.go then acks the message, although the application has not.",
		remedy: "Add `nats.ManualAck()` to `SubscribeOptions`.",
	},
	{
		broker: "kafka", columns: []string{"Watermill", "gocloud"}, claims: []string{"consume.first-start"},
		cause:  "With sarama's default, as with Kafka's own client, a new group starts at the end of the log. The messages remain in the topic, but the group skips them.",
		remedy: "Set `Consumer.Offsets.Initial` to `sarama.OffsetOldest`. Watermill's [getting-started example](https://github.com/ThreeDotsLabs/watermill/blob/master/_examples/pubsubs/kafka/main.go) does that, so a service that follows it doesn't have this loss.",
	},
	{
		broker: "rabbitmq", columns: []string{"Watermill"}, claims: []string{"publish.broker-crash"},
		cause:  "Without publisher confirms, `Publish` returns before the broker has written the message to disk. The emulator loses such messages in every crash, and a real server only the most recent ones.",
		remedy: "Set `Publish.ConfirmDelivery`.",
	},
	{
		broker: "rabbitmq", columns: []string{"gocloud"}, claims: []string{"publish.broker-crash"},
		cause:  "The driver publishes transient messages, which a classic queue doesn't keep across a restart.",
		remedy: "Set `DeliveryMode` to `amqp.Persistent` in `BeforeSend`, or use a quorum queue.",
	},
	{
		broker: "rabbitmq", columns: []string{"Watermill", "Watermill tuned"}, claims: []string{"publish.no-subscription"},
		cause:  "RabbitMQ confirms a message that no queue takes. `Mandatory` makes it return the message too, but Watermill doesn't read returns.",
		remedy: "Call `SubscribeInitialize` before the first publish, or give the exchange an alternate exchange.",
	},
	{
		broker: "pubsub", claims: []string{"publish.no-subscription"},
		columns: []string{"Watermill", "Watermill tuned", "gocloud", "gocloud tuned", "Onceline", "Onceline tuned"},
		cause:   "The service accepts and discards a message if its topic has no subscription. The response gives a library no sign of that.",
		remedy:  "Create the subscriptions before the first publish.",
	},
	{
		broker: "servicebus", columns: []string{"gocloud", "gocloud tuned", "Onceline"}, claims: []string{"publish.no-subscription"},
		cause:  "The service accepts and discards a message if its topic has no subscription. The response gives a library no sign of that.",
		remedy: "Create the subscriptions before the first publish, or publish to a queue.",
	},
}
