package main

import (
	"time"

	"github.com/onceline/onceline"
)

// Order is the value of the type "placed" on shop.orders, and of the topic shop.invoices.
type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

// Shipment is the value of the type "shipped" on shop.orders.
type Shipment struct {
	Order    string `json:"order"`
	Customer string `json:"customer"`
	Carrier  string `json:"carrier"`
}

// Cancellation is the value of the type "cancelled" on shop.orders.
type Cancellation struct {
	Order    string `json:"order"`
	Customer string `json:"customer"`
}

// Payment is the data of a CloudEvent on shop.payments.
type Payment struct {
	Order string `json:"order"`
	Cents int64  `json:"cents"`
}

// topics is the contract between the two services. Both must declare a topic with the same options.
type topics struct {
	placed, invoices *onceline.Topic[Order]
	shipped          *onceline.Topic[Shipment]
	cancelled        *onceline.Topic[Cancellation]
	payments         *onceline.Topic[Payment]
}

func newTopics(s *onceline.Service) topics {
	keep := onceline.Keep(7 * 24 * time.Hour)
	return topics{
		placed:    onceline.NewTopic[Order](s, "shop.orders", onceline.Ordered(), onceline.Type("placed"), keep),
		shipped:   onceline.NewTopic[Shipment](s, "shop.orders", onceline.Ordered(), onceline.Type("shipped"), keep),
		cancelled: onceline.NewTopic[Cancellation](s, "shop.orders", onceline.Ordered(), onceline.Type("cancelled"), keep),
		invoices:  onceline.NewTopic[Order](s, "shop.invoices", keep),
		payments:  onceline.NewTopic[Payment](s, "shop.payments", onceline.CloudEvents(), onceline.Type("paid"), keep),
	}
}
