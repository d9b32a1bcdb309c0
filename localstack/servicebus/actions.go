package servicebus

import (
	"bytes"
	"net/http"
	"strings"
)

// Authorize limits all clients to a custom role of Microsoft Entra. allows is called with the
// action that a link or an administrative request needs, such as
// "Microsoft.ServiceBus/namespaces/topics/write" (SB-F-605). It must not call the server.
// By default every action is allowed.
func Authorize(allows func(action string) bool) Option {
	return func(s *Server) {
		s.allows = func(action string) bool { return allows("Microsoft.ServiceBus/namespaces/" + action) }
	}
}

// roleGrants reports whether the role of [Authorize] grants one of the claims.
func (s *Server) roleGrants(need Claims) bool {
	return s.allows == nil || need&Listen != 0 && s.allows("messages/receive/action") || need&Send != 0 && s.allows("messages/send/action")
}

// actionLocked returns the action that an administrative request needs. An
// unknown name is treated as a queue, unless the request describes a topic.
func (s *Server) actionLocked(r *atomRequest) string {
	path, resource := strings.ToLower(r.path), "queues"
	if _, subscription, ok := findSegment(path, "subscriptions"); ok {
		resource = "topics/subscriptions"
		if _, _, ok := findSegment(path[subscription:], "rules"); ok {
			resource += "/rules"
		}
	} else if path == "$resources/topics" || s.topics[entityKey(path)] != nil || bytes.Contains(r.body, []byte("TopicDescription")) {
		resource = "topics"
	}
	switch r.method {
	case http.MethodPut:
		return resource + "/write"
	case http.MethodDelete:
		return resource + "/delete"
	}
	return resource + "/read"
}
