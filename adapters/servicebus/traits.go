package servicebus

import (
	"cmp"
	"net/url"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/urltext"
)

func init() { broker.RegisterTraits("servicebus", traits) }

func traits(u *url.URL) broker.Traits {
	return broker.Traits{
		Name:        "servicebus",
		Identity:    "servicebus://" + urltext.SortedHosts(u.Host, 5671, 5672),
		CloudEvents: "amqp",
		Limits:      broker.Limits{Body: 255 << 10, Headers: 16 << 10},
		DeadLetters: true,
		Billed:      true,
		// A count costs up to 32 credits, and all clients of a Standard namespace share 1,000 a
		// second (SB-F-600).
		BacklogPause: 200 * time.Millisecond,
		DeadLetterQueue: func(e broker.Entity) string {
			return cmp.Or(e.Subscription, e.Topic+"/Subscriptions/"+e.Group) + "/$deadletterqueue"
		},
	}
}
