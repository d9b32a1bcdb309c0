package stream

import (
	"fmt"
	"strings"

	"github.com/onceline/onceline/localstack/entity"
)

// Create creates a stream with the arguments of the protocol's Create command.
func (s *Server) Create(vhost, name string, args map[string]string) error {
	k := key{vhost, name}
	made, valid := newStream(k, args)
	if !valid {
		return fmt.Errorf("stream %q: invalid arguments %v; the supported ones are max-age, max-length-bytes and stream-max-segment-size-bytes", name, args)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[k] != nil {
		return fmt.Errorf("stream %q already exists", name)
	}
	s.streams[k] = made
	s.generation.Add(1)
	return nil
}

// Entities lists the streams. A stream outside the virtual host "/" is listed
// as VHOST/NAME.
func (s *Server) Entities() []entity.Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []entity.Info
	for k, stream := range s.streams {
		list = append(list, entity.Info{Kind: "stream", Name: strings.TrimPrefix(k.vhost+"/", "//") + k.name, Messages: stream.messageCount()})
	}
	return list
}
