package main

import (
	"net/url"

	"github.com/onceline/onceline/broker"
)

// This file lets the service take over the entities of a program that used package broker
// directly, such as examples/stuck. A new service needs none of it.

// existingEntities replaces the service's choice of dead-letter topic and delivery limit.
func existingEntities(e *broker.Entity) {
	if e.Group != "" {
		e.DeadLetter, e.MaxDeliveries = "shop.orders.dead", 0
	}
}

// withoutSNS makes an SQS URL select a plain queue, unless it sets fanout itself.
func withoutSNS(brokerURL string) string {
	u, err := url.Parse(brokerURL)
	if err != nil || u.Scheme != "sqs" || u.Query().Has("fanout") {
		return brokerURL
	}
	if u.RawQuery == "" && !u.ForceQuery {
		return brokerURL + "?fanout="
	}
	return brokerURL + "&fanout="
}
