// Package otel exports the counts of package dedup as OpenTelemetry metrics.
//
//	t, err := otel.New()
//	defer t.Close()
//	inbox := dedup.New(store, "orders/billing", dedup.Options{Took: t.Took(otel.Inbox, "orders/billing")})
//	defer t.Inbox(inbox)()
//
//	relay := dedup.NewRelay(store, "orders", pub, dedup.RelayOptions{Published: t.Published("orders")})
//	defer t.Relay(relay)()
//	defer t.Outbox("orders", store)()
//
// For all topics of a store, use [Telemetry.Relays] and [Telemetry.Outboxes].
//
// Counters are read from dedup's Stats at collection time. Only histograms are recorded as events
// happen, one point for each call.
//
// Package dedup can't itself detect that an effect was applied twice. To count such effects, give
// [Telemetry.DuplicatesApplied] a query over your effects.
//
// docs/operations/README.md lists every metric by its Prometheus name, with alerts and a
// dashboard. The OpenTelemetry names have dots and no suffix: onceline_outbox_lag_seconds is
// onceline.outbox.lag.
package otel
