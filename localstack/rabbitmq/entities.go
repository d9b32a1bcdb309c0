package rabbitmq

import (
	"errors"
	"fmt"
	"strings"

	"github.com/onceline/onceline/localstack/entity"
	"github.com/onceline/onceline/localstack/rabbitmq/amqp"
)

// Declaration describes a queue or an exchange.
type Declaration struct {
	VHost, Name         string
	Durable, AutoDelete bool
	Arguments           amqp.Table

	// Type and Internal are for exchanges. A queue's type is its argument x-queue-type.
	Type     string
	Internal bool
}

// Binding routes messages from the exchange Source to a queue or another exchange.
type Binding struct {
	VHost, Source, Destination string
	ToExchange                 bool
	RoutingKey                 string
	Arguments                  amqp.Table
}

// DeclareQueue declares a queue as a client with all permissions would.
func (s *Server) DeclareQueue(d Declaration) error {
	return s.administer(d.VHost, func(ch *channel) *exception {
		_, e := ch.declare(&queue{v: ch.c.vhost, name: d.Name, durable: d.Durable, autoDelete: d.AutoDelete, args: d.Arguments}, d.Durable)
		return e
	})
}

// DeclareExchange declares an exchange as a client with all permissions would.
func (s *Server) DeclareExchange(d Declaration) error {
	return s.administer(d.VHost, func(ch *channel) *exception {
		return ch.declareExchange(&exchange{v: ch.c.vhost, name: d.Name, kind: d.Type, durable: d.Durable, autoDelete: d.AutoDelete, internal: d.Internal, args: d.Arguments}, false)
	})
}

// Bind creates a binding as a client with all permissions would.
func (s *Server) Bind(b Binding) error {
	return s.administer(b.VHost, func(ch *channel) *exception {
		if !b.ToExchange {
			return ch.bindQueue(b.Destination, b.Source, b.RoutingKey, b.Arguments, true)
		}
		if b.Source == "" || b.Destination == "" {
			return refuseDefaultExchange()
		}
		made := newBinding(b.RoutingKey, b.Arguments)
		made.to = ch.c.vhost.exchanges[b.Destination]
		return ch.bind(ch.c.vhost.exchanges[b.Source], made, true, b.Source, "exchange", b.Destination, made.to != nil)
	})
}

// administer runs do on a temporary channel of the virtual host. The channel
// has no client and no user, so no permissions apply.
func (s *Server) administer(vhost string, do func(*channel) *exception) (err error) {
	s.runTurn(func() {
		v := s.vhosts[vhost]
		if v == nil {
			err = fmt.Errorf("no virtual host %q", vhost)
		} else if e := do(&channel{c: &conn{s: s, vhost: v}}); e != nil {
			err = errors.New(e.text)
		}
	})
	return err
}

// Entities lists the queues, and the exchanges that aren't built in. An entity
// outside the virtual host "/" is listed as VHOST/NAME.
func (s *Server) Entities() (list []entity.Info) {
	s.runTurn(func() {
		held := map[*queue]int64{}
		for c := range s.conns {
			for _, ch := range c.channels {
				for _, p := range ch.unacked.list[ch.unacked.start:] {
					if !p.timedOut {
						held[p.q]++
					}
				}
			}
		}
		for _, v := range s.vhosts {
			prefix := strings.TrimPrefix(v.name+"/", "//")
			for name, q := range v.queues {
				if q.stream { // the stream server lists streams
					continue
				}
				list = append(list, entity.Info{Kind: "queue", Name: prefix + name, Messages: int64(q.count) + held[q], InFlight: held[q]})
			}
			for name := range v.exchanges {
				if name != "" && !strings.HasPrefix(name, "amq.") {
					list = append(list, entity.Info{Kind: "exchange", Name: prefix + name})
				}
			}
		}
	})
	return list
}
