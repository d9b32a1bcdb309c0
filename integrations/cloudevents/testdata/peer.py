"""Sends payments with the CloudEvents SDK and a vendor's client, and checks the invoices that return.

Usage: peer.py BROKER HOST:PORT

The SDK has bindings for Kafka, AMQP 1.0 and RabbitMQ. That of RabbitMQ also has the form that Pub/Sub
and SQS use, and that of HTTP has the form of NATS.
"""

import asyncio
import os
import sys
from datetime import UTC, datetime
from types import ModuleType
from typing import Any

from cloudevents.core.base import BaseCloudEvent
from cloudevents.core.bindings import amqp, http, kafka, rabbitmq
from cloudevents.core.v1.event import CloudEvent

WAIT = 20  # seconds for one request


def payments(binding: ModuleType) -> list[Any]:
    """Returns an event in each mode."""
    messages = []
    for event_id, encode in ("binary", binding.to_binary_event), ("structured", binding.to_structured_event):
        attributes = {
            "id": event_id,
            "source": "/psp",
            "type": "paid",
            "subject": "é",
            "time": datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC),
            "datacontenttype": "application/json",
            "partitionkey": "order 17",
        }
        messages.append(encode(CloudEvent(attributes, {"cents": 4200})))
    return messages


def from_attributes(attributes: dict[str, str], body: bytes) -> BaseCloudEvent:
    return rabbitmq.from_rabbitmq_event(rabbitmq.RabbitMQMessage(attributes, attributes.get("content-type"), body))


def on_sqs(address: str) -> list[Any]:
    import boto3

    session = boto3.Session("local", "local", region_name="us-east-1")
    sns = session.client("sns", endpoint_url="http://" + address)
    sqs = session.client("sqs", endpoint_url="http://" + address)
    topic = next(t["TopicArn"] for t in sns.list_topics()["Topics"] if t["TopicArn"].endswith(":payments"))
    for m in payments(rabbitmq):
        headers = {**m.headers, "content-type": m.content_type}
        attributes = {name: {"DataType": "String", "StringValue": value} for name, value in headers.items()}
        sns.publish(TopicArn=topic, Message=m.body.decode(), MessageAttributes=attributes)

    queue = sqs.get_queue_url(QueueName="invoices_peer")["QueueUrl"]
    events: list[Any] = []
    while len(events) < 2:
        response = sqs.receive_message(QueueUrl=queue, MessageAttributeNames=["All"], WaitTimeSeconds=WAIT)
        for m in response.get("Messages", []):
            headers = {name: value["StringValue"] for name, value in m["MessageAttributes"].items()}
            events.append(from_attributes(headers, m["Body"].encode()))
    return events


def on_pubsub(address: str) -> list[Any]:
    from google.cloud.pubsub_v1 import PublisherClient, SubscriberClient

    assert os.environ["PUBSUB_EMULATOR_HOST"] == address  # without it, the client calls Google
    project = "projects/" + os.environ["PUBSUB_PROJECT_ID"]
    publisher = PublisherClient()
    for m in payments(rabbitmq):
        attributes = {**m.headers, "content-type": m.content_type}
        publisher.publish(project + "/topics/payments", m.body, **attributes).result(WAIT)

    events: list[Any] = []
    with SubscriberClient() as subscriber:
        while len(events) < 2:
            response = subscriber.pull(subscription=project + "/subscriptions/invoices.peer", max_messages=2)
            events += [from_attributes(dict(r.message.attributes), r.message.data) for r in response.received_messages]
    return events


def on_servicebus(address: str) -> list[Any]:
    from azure.servicebus import ServiceBusClient, ServiceBusMessage

    def text(value: object) -> str:
        return value.decode() if isinstance(value, bytes) else str(value)

    login = "SharedAccessKeyName=RootManageSharedAccessKey;SharedAccessKey=none;UseDevelopmentEmulator=true;"
    events: list[Any] = []
    with ServiceBusClient.from_connection_string(f"Endpoint=sb://{address};{login}") as client:
        with client.get_topic_sender("payments") as sender:
            for m in payments(amqp):
                sent = m.application_properties
                if "cloudEvents_time" in sent:  # the SDK gives milliseconds, which this client can't send as a number
                    sent["cloudEvents_time"] = datetime.fromtimestamp(sent["cloudEvents_time"] / 1000, UTC)
                outgoing = ServiceBusMessage(m.application_data, application_properties=sent)
                outgoing.content_type = m.properties["content-type"]
                sender.send_messages(outgoing)

        with client.get_subscription_receiver("invoices", "peer") as receiver:
            while len(events) < 2:
                for r in receiver.receive_messages(max_wait_time=WAIT):
                    properties = {text(name): text(value) for name, value in (r.application_properties or {}).items()}
                    message = amqp.AMQPMessage({"content-type": r.content_type}, properties, b"".join(r.body))
                    events.append(amqp.from_amqp_event(message))
    return events


def on_rabbitmq(address: str) -> list[Any]:
    import pika

    events: list[Any] = []
    with pika.BlockingConnection(pika.URLParameters("amqp://guest:guest@" + address)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for m in payments(rabbitmq):
            channel.basic_publish("payments", "", m.body, pika.BasicProperties(m.content_type, headers=m.headers))

        deliveries: Any = channel.consume("invoices/peer", auto_ack=True)
        for _, properties, body in deliveries:
            message = rabbitmq.RabbitMQMessage(properties.headers, properties.content_type, body)
            events.append(rabbitmq.from_rabbitmq_event(message))
            if len(events) == 2:
                break
    return events


def on_nats(address: str) -> list[Any]:
    import nats

    async def exchange() -> list[Any]:
        connection = await nats.connect("nats://" + address)
        stream = connection.jetstream()
        for m in payments(http):
            await stream.publish("payments", m.body, timeout=WAIT, headers=m.headers)

        subscription = await stream.pull_subscribe_bind("peer", "invoices")
        received = [*await subscription.fetch(1, timeout=WAIT), *await subscription.fetch(1, timeout=WAIT)]
        await connection.close()
        return [http.from_http_event(http.HTTPMessage(r.headers or {}, r.data)) for r in received]

    return asyncio.run(exchange())


def on_kafka(address: str) -> list[Any]:
    from confluent_kafka import Consumer, Producer

    producer = Producer({"bootstrap.servers": address})
    for m in payments(kafka):
        producer.produce("payments", m.value, m.key, headers=m.headers)
    assert producer.flush(WAIT) == 0

    consumer = Consumer({"bootstrap.servers": address, "group.id": "python", "auto.offset.reset": "earliest"})
    consumer.subscribe(["invoices"])
    received: list[Any] = consumer.consume(2, 3 * WAIT)
    consumer.close()
    return [kafka.from_kafka_event(kafka.KafkaMessage(dict(r.headers()), r.key(), r.value())) for r in received]


def main(broker: str, address: str) -> None:
    events = globals()["on_" + broker](address)
    assert sorted(e.get_id() for e in events) == ["invoice-binary", "invoice-structured"], events
    for e in events:
        got = (e.get_source(), e.get_type(), e.get_datacontenttype(), e.get_data())
        assert got == ("invoices", "invoiced", "application/json", {"cents": 4200}), got
        if broker != "sqs":  # there, the service's many headers displace the optional attributes
            assert (e.get_subject(), e.get_extension("partitionkey")) == ("é", "order 17"), e.get_attributes()


if __name__ == "__main__":
    main(*sys.argv[1:])
