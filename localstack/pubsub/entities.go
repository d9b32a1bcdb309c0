package pubsub

import "github.com/onceline/onceline/localstack/entity"

// Entities lists the topics and subscriptions of all projects, by their full names.
func (s *Server) Entities() []entity.Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []entity.Info
	for name := range s.topics {
		list = append(list, entity.Info{Kind: "topic", Name: name})
	}
	for name, q := range s.subs {
		info := entity.Info{Kind: "subscription", Name: name, Messages: int64(q.open)}
		for _, it := range q.leases {
			if it.state == held && !s.isOverdue(it) {
				info.InFlight++
			}
		}
		list = append(list, info)
	}
	return list
}
