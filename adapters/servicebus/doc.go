// Package servicebus is the adapter for Azure Service Bus queues, topics and subscriptions.
//
// Importing it registers this URL with broker.Open:
//
//	servicebus://[KEYNAME:KEY@]NAMESPACE.servicebus.windows.net[?parameter=value...]
//
// Without a key, azidentity's default chain supplies the credential. [Dial],
// [FromConnectionString] and [FromCredential] do the same with options. [New] takes an
// existing client of the Azure SDK.
//
// A consumer group is a subscription of a topic. The native names for OpenReceiver are QUEUE
// and TOPIC/SUBSCRIPTION. Append /$deadletterqueue to receive their dead-lettered messages.
//
// Ensure switches duplicate detection on, so a retried publish is stored once within the
// dedup window. Entity.Ordered creates an entity with sessions, which keeps each key in
// order. Delivery is at-least-once: guard effects with package dedup. [BoundaryQueue] and
// [BoundarySessions] list the guarantees.
//
// The adapter is tested on an emulator, not on Azure. See
// docs/reference/brokers/servicebus.md for URL parameters, limits, permissions and the
// message format. IDs such as SB-F-14 refer to docs/evidence/facts.md.
package servicebus
