package memory

import (
	"net/url"

	"github.com/onceline/onceline/broker"
)

func init() { broker.RegisterTraits("mem", traits) }

func traits(u *url.URL) broker.Traits {
	return broker.Traits{
		Name:        "mem",
		Identity:    "mem://" + u.Host, // unlike a host's name, it is case-sensitive
		Limits:      broker.Limits{Body: 1 << 20},
		DeadLetters: true,
	}
}
