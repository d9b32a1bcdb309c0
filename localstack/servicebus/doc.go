// Package servicebus emulates Azure Service Bus in this process. It has queues, topics,
// subscriptions, sessions, duplicate detection, scheduled and deferred messages, and
// dead-letter queues. One port serves both AMQP 1.0 and the HTTP management interface.
//
// Start a server with [New] and [Server.Serve], and give a client this connection string:
//
//	Endpoint=sb://127.0.0.1:PORT;SharedAccessKeyName=any;SharedAccessKey=any;UseDevelopmentEmulator=true
//
// Any key works unless [SharedAccessPolicy] is set. [Server.Restrict] limits all clients to
// the Send or Listen claim, and [Quotas] throttles them like the Standard tier.
// Create entities with [Server.CreateQueue] and similar methods,
// or with an admin client.
//
// Most admin clients always use HTTPS. The server has a self-signed certificate, so turn off
// verification in the client, or start the server with [TLS] and a certificate that the client
// trusts. In Go, [PlainTransport] works too. A messaging client over TLS also
// needs ServerName in its tls.Config, because the SDK would include the port in the name.
//
// The emulator has no transactions, idle timeouts of links, size or connection quotas, or
// WebSockets. Each rule that it follows cites a fact in docs/evidence/facts.md, such as
// SB-F-14.
package servicebus
