package pubsub

import (
	"bytes"
	"testing"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/onceline/onceline/broker/driver"
)

// usualPull is an answer with every field.
func usualPull(t testing.TB) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(&pb.PullResponse{ReceivedMessages: []*pb.ReceivedMessage{
		{AckId: "ack", DeliveryAttempt: 300, Message: &pb.PubsubMessage{
			Data: []byte{0, 255}, MessageId: "7", OrderingKey: "ké", PublishTime: &timestamppb.Timestamp{Seconds: -1, Nanos: 5},
			Attributes: map[string]string{driver.HeaderID: "m", driver.HeaderTime: "1", "": ""}}},
		{Message: &pb.PubsubMessage{}},
		{},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// readsAsProtobuf holds the codec to protobuf's own reading, also once gRPC uses the
// bytes for something else.
func readsAsProtobuf(t *testing.T, b []byte) {
	var got, want pb.PullResponse
	lent := bytes.Clone(b)
	err := pullCodec{encoding.GetCodecV2("proto")}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(lent)}, &got)
	clear(lent)
	if theirs := proto.Unmarshal(b, &want); (err == nil) != (theirs == nil) || err == nil && !proto.Equal(&got, &want) {
		t.Fatalf("%x: %v, %v; protobuf has %v, %v", b, &got, err, &want, theirs)
	}
}

func TestPullCodec(t *testing.T) {
	t.Parallel()
	usual := usualPull(t)
	if msgs, ok := readPull(usual); !ok || len(msgs) != 3 {
		t.Errorf("the usual answer is left to protobuf: %d messages, %t", len(msgs), ok)
	}
	for i := range usual {
		readsAsProtobuf(t, usual[:i+1])
		for bit := range 8 {
			b := bytes.Clone(usual)
			b[i] ^= 1 << bit
			readsAsProtobuf(t, b)
		}
	}
}

func FuzzPullCodec(f *testing.F) {
	f.Add(usualPull(f))
	f.Fuzz(readsAsProtobuf)
}
