package messages

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/onceline/onceline/broker"
)

// MarshalMessage returns a message of topic as JSON, ending in a newline.
func MarshalMessage(m broker.Message, topic string) ([]byte, error) {
	l := lineOf(&broker.Delivery{Message: m, Topic: topic})
	l.Trust = ""
	b, err := json.Marshal(l)
	return append(b, '\n'), err
}

// ReadOne reads a file that must hold exactly one message as JSON. The path "-" selects stdin.
func ReadOne(ctx context.Context, path string, stdin io.Reader) (one broker.Message, err error) {
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return one, err
		}
		defer file.Close()
		stdin = file
	}
	found := false
	for m, err := range Interruptible(ctx, Input{JSON: true}.Read(nil, stdin)) {
		switch {
		case err != nil:
			return one, err
		case found:
			return one, errors.New("the input has more than one message")
		}
		one, found = m, true
	}
	if !found && ctx.Err() == nil {
		return one, errors.New("the input has no message")
	}
	return one, ctx.Err()
}
