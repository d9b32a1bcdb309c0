package rabbitmq

import (
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"
)

// vhost is a virtual host: a namespace for exchanges and queues. The server's
// lock guards it, and must be held to call its methods.
type vhost struct {
	s         *Server
	name      string
	exchanges map[string]*exchange
	queues    map[string]*queue
	topology  uint64 // version number; a change invalidates cached routes
}

// builtin lists the exchanges that every virtual host is created with.
var builtin = []struct{ name, kind string }{
	{"", "direct"}, {"amq.direct", "direct"}, {"amq.fanout", "fanout"}, {"amq.topic", "topic"},
	{"amq.headers", "headers"}, {"amq.match", "headers"},
}

func newVHost(s *Server, name string) *vhost {
	v := &vhost{s: s, name: name, exchanges: map[string]*exchange{}, queues: map[string]*queue{}}
	for _, x := range builtin {
		v.exchanges[x.name] = &exchange{v: v, name: x.name, kind: x.kind, durable: true}
	}
	v.exchanges["amq.rabbitmq.trace"] = &exchange{v: v, name: "amq.rabbitmq.trace", kind: "topic", durable: true, internal: true}
	return v
}

// sortedQueues returns the queues by name, so that a restart is deterministic.
func (v *vhost) sortedQueues() []*queue {
	names := slices.Sorted(maps.Keys(v.queues))
	list := make([]*queue, len(names))
	for i, name := range names {
		list[i] = v.queues[name]
	}
	return list
}

func (v *vhost) stopTimers() {
	for _, q := range v.queues {
		q.stopTimers()
	}
}

// newNameLocked generates a unique name in RabbitMQ's format: the prefix and 22
// characters.
func (s *Server) newNameLocked(prefix string) string {
	s.names++
	var b [16]byte
	binary.BigEndian.PutUint64(b[8:], s.names)
	x := s.names * 0x9E3779B97F4A7C15 // make consecutive names look different
	binary.BigEndian.PutUint64(b[:], x)
	return prefix + base64.RawURLEncoding.EncodeToString(b[:])
}
