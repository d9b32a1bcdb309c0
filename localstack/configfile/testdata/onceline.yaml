sqs:
  region: eu-west-1
  queues:
    - name: orders.fifo
      attributes: {VisibilityTimeout: 30, ContentBasedDeduplication: true}
      dead_letter_queue: orders-dead.fifo
      max_receive_count: 5
    - name: orders-dead.fifo
  topics:
    - name: events.fifo
      subscriptions:
        - {queue: orders.fifo, attributes: {RawMessageDelivery: true}}
pubsub:
  project: shop
  topics:
    - name: orders
      subscriptions:
        - name: billing
          enable_exactly_once_delivery: true
          dead_letter_policy: {dead_letter_topic: orders-dead, max_delivery_attempts: 5}
    - name: orders-dead
servicebus:
  keys:
    - {name: app, key: secret, claims: [Send, Listen]}
  queues:
    - name: orders
      properties: {LockDuration: PT30S, RequiresSession: true}
rabbitmq:
  release: 3.13
  users:
    - {name: app, password: secret}
  exchanges:
    - {name: orders, type: topic}
  queues:
    - {name: billing, type: quorum, arguments: {x-delivery-limit: 5}}
  bindings:
    - {source: orders, destination: billing, routing_key: "#"}
nats:
  user: app
  password: secret
  streams:
    - name: ORDERS
      subjects: [orders.>]
      duplicate_window: 10m
      consumers:
        - {name: billing, ack_wait: 30s, max_deliver: 5}
kafka:
  topics:
    - {name: orders, partitions: 3, configs: {retention.ms: 86400000}}
