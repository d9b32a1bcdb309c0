package report

import "slices"

// This file decides which lanes an event touches in the sequence diagram that sequence.js
// draws. The diagram has a lane for each party, with time running downwards. An arrow is
// a message between two parties, a dot is one party's action, and a band across all lanes
// is a fault or a clock change.

// arrowByKind maps an event's kind to its sender and recipient. It ignores the event's actor,
// because a probe may record a receipt as either the producer's or the broker's.
var arrowByKind = map[string][2]Actor{
	"publish":  {Producer, Broker},
	"receipt":  {Broker, Producer},
	"receive":  {Consumer, Broker},
	"delivery": {Broker, Consumer},
	"settle":   {Consumer, Broker},
	"ack":      {Consumer, Broker},
	"nack":     {Consumer, Broker},
	"extend":   {Consumer, Broker},
	"outcome":  {Broker, Consumer},
	"effect":   {Consumer, Store},
}

var lanes = []Actor{Producer, Broker, Consumer, Store}

// lanesOf returns the lanes of the sequence diagram that an event touches. It returns nil for an
// event that spans all lanes.
func lanesOf(e Event) []Actor {
	if e.Actor == Fault || e.Actor == Clock {
		return nil
	}
	if p, ok := arrowByKind[e.Kind]; ok {
		return p[:]
	}
	if slices.Contains(lanes, e.Actor) {
		return []Actor{e.Actor}
	}
	return nil
}
