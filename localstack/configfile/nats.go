package configfile

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/onceline/onceline/localstack"
	"github.com/onceline/onceline/localstack/nats"
)

type natsSection struct {
	At                    position
	User, Password, Token string
	MaxPayload            int32
	Streams               []struct {
		At        position
		Name      string
		Other     mapping // fields of the JetStream API
		Consumers []struct {
			At    position
			Name  string
			Other mapping
		}
	}
}

func (s *natsSection) configure(c *Config) error {
	switch {
	case s.Token != "" && s.User != "", (s.User == "") != (s.Password == ""):
		return s.At.errorf("nats needs either a user with a password, or a token")
	case s.MaxPayload < 0 || s.MaxPayload > 64<<20:
		return s.At.errorf("max_payload must be between 1 byte and 64 MiB")
	case s.User != "" || s.Token != "":
		c.recordLogin(localstack.NATSName, s.User, s.Password+s.Token)
	}
	c.Options.NATS = []nats.Option{nats.User(s.User, s.Password), nats.Token(s.Token), nats.MaxPayload(s.MaxPayload)}
	if len(s.Streams) > 0 {
		c.Options.NATS = append(c.Options.NATS, nats.Setup(s.setup))
	}
	return nil
}

func (s *natsSection) setup(ctx context.Context, nc *natsgo.Conn) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	for _, declared := range s.Streams {
		stream := jetstream.StreamConfig{Name: declared.Name}
		if err := decodeAPIFields(&stream, declared.Other); err != nil {
			return err
		}
		if _, err := js.CreateStream(ctx, stream); err != nil {
			return declared.At.wrap("stream", declared.Name, err)
		}
		for _, c := range declared.Consumers {
			consumer := jetstream.ConsumerConfig{Durable: c.Name}
			if err := decodeAPIFields(&consumer, c.Other); err != nil {
				return err
			}
			if _, err := js.CreateConsumer(ctx, stream.Name, consumer); err != nil {
				return c.At.wrap("consumer", c.Name, err)
			}
		}
	}
	return nil
}

// natsDurations are the keys that take a duration such as 30s as well as nanoseconds.
var natsDurations = []string{"max_age", "duplicate_window", "ack_wait", "inactive_threshold", "max_expires"}

func decodeAPIFields(to any, fields mapping) error {
	for _, n := range fields {
		if text, ok := n.value.(string); ok && slices.Contains(natsDurations, n.key) {
			d, err := time.ParseDuration(text)
			if err != nil {
				return n.typeError("a duration such as 30s")
			}
			n.value = int64(d)
		}
	}
	return fields.decodeEach(func(text []byte) error {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		return d.Decode(to)
	})
}
