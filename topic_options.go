package onceline

import (
	"encoding/json"
	"reflect"

	"github.com/onceline/onceline/broker"
)

// TopicOption is an option of [NewTopic].
type TopicOption func(*topicSettings)

type topicSettings struct {
	ordered, noResend bool
	hasCodec          bool
	marshal           func(any) ([]byte, error)
	unmarshal         func([]byte, any) error
	idFrom            func(*broker.Message) string
	adjust            func(*broker.Entity)
}

// Ordered makes handlers get the events of each key in the order of publishing. Different keys run
// in parallel. All services must agree on this option, and most brokers can't change it later.
func Ordered() TopicOption { return func(s *topicSettings) { s.ordered = true } }

// Codec sets the format of the bodies. The functions work like those of encoding/json: marshal gets
// a T, and unmarshal a *T. If T is a pointer, as with Protocol Buffers, unmarshal gets a T that
// points to a new value. The default is JSON, except that a []byte is the body itself.
func Codec(marshal func(value any) ([]byte, error), unmarshal func(body []byte, value any) error) TopicOption {
	return func(s *topicSettings) { s.marshal, s.unmarshal, s.hasCodec = marshal, unmarshal, true }
}

// decodeTarget returns the argument with which a [Codec] fills *value.
func decodeTarget[T any](value *T) any {
	v := reflect.ValueOf(value).Elem()
	if v.Kind() != reflect.Pointer {
		return value
	}
	v.Set(reflect.New(v.Type().Elem()))
	return *value
}

func marshalDefault(value any) ([]byte, error) {
	if body, ok := value.([]byte); ok {
		return body, nil
	}
	return json.Marshal(value)
}

func unmarshalDefault(body []byte, value any) error {
	if raw, ok := value.(*[]byte); ok {
		*raw = append([]byte{}, body...)
		return nil
	}
	return json.Unmarshal(body, value)
}

// IDFrom takes the ID of a received event from a header or the body, for a producer that doesn't
// use Onceline. id must return the same value for every copy. If it returns "" or panics, the ID is
// unchanged. A panic is reported to [Config].ErrorHook.
func IDFrom(id func(m *broker.Message) string) TopicOption {
	return func(s *topicSettings) { s.idFrom = id }
}

// NoResend is for a topic with a consumer that has no inbox. If a publish gets no response until
// the broker's dedup window has ended, the event and its key then wait for an operator. By default
// the event is sent again. See [dedup.RelayOptions].ResendAfterWindow.
func NoResend() TopicOption { return func(s *topicSettings) { s.noResend = true } }

// Entities lets f change the broker settings that the service has chosen, for example to match
// entities that already exist. f is called for the topic, with an empty Group, and for each group.
// It must not change Topic.
func Entities(f func(e *broker.Entity)) TopicOption {
	return func(s *topicSettings) { s.adjust = f }
}
