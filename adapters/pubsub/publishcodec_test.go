package pubsub

import (
	"strings"
	"testing"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/protobuf/proto"
)

// It writes what protobuf writes, but for the attributes' order, and refuses the same.
func FuzzPublishCodec(f *testing.F) {
	long := strings.Repeat("x", 1<<14)
	f.Add("topic", []byte{0, 255}, "name", "value", "ké", "")
	f.Add("", []byte{}, "", "", "", "")
	f.Add(long[:128], []byte(long), long[:127], long[:128], long, "")
	f.Add("topic", []byte{}, "", "", "", "the service's")
	f.Add("\xff", []byte{}, "", "", "", "")
	f.Add("", []byte{}, "\xff", "", "", "")
	f.Add("", []byte{}, "", "\xff", "", "")
	f.Add("", []byte{}, "", "", "\xff", "")
	f.Fuzz(func(t *testing.T, topic string, data []byte, name, value, key, id string) {
		req := &pb.PublishRequest{Topic: topic, Messages: []*pb.PubsubMessage{
			{Data: data, Attributes: map[string]string{name: value, "a": "b"}, OrderingKey: key, MessageId: id}, {}, {Data: data}}}
		want, refusal := proto.Marshal(req)
		var c publishCodec // which panics where it leaves a request to gRPC
		if refusal != nil || id != "" {
			c.CodecV2 = encoding.GetCodecV2("proto")
		}
		out, err := c.Marshal(req)
		if (err != nil) != (refusal != nil) {
			t.Fatalf("%v; protobuf: %v", err, refusal)
		}
		if err != nil {
			return
		}
		defer out.Free()
		var got pb.PublishRequest
		if err := proto.Unmarshal(out.Materialize(), &got); err != nil || !proto.Equal(&got, req) || out.Len() != len(want) {
			t.Errorf("%d bytes, want %d: %v (%v)", out.Len(), len(want), &got, err)
		}
	})
}

func TestPublishCodecKnowsEveryField(t *testing.T) {
	for m, want := range map[proto.Message]int{&pb.PublishRequest{}: 2, &pb.PubsubMessage{}: 5} {
		if d := m.ProtoReflect().Descriptor(); d.Fields().Len() != want {
			t.Errorf("%s has %d fields, of which publishCodec knows %d", d.Name(), d.Fields().Len(), want)
		}
	}
}
