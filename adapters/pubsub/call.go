package pubsub

import (
	"context"

	gax "github.com/googleapis/gax-go/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// once turns off the SDK's retries for a call. A retry would repeat a publish that may be
// stored (PS-F-03), and hide that a response was lost.
var once = gax.WithRetry(func() gax.Retryer { return nil })

// responseHeader is a call option that stores the header of the response, if one arrives.
type responseHeader struct{ metadata.MD }

// Resolve implements gax.CallOption.
func (h *responseHeader) Resolve(s *gax.CallSettings) {
	s.GRPC = append([]grpc.CallOption{grpc.Header(&h.MD)}, s.GRPC...)
}

// sendTracker is a call option that detects whether a request was sent. gRPC sets the peer only
// if a connection accepted the call.
type sendTracker struct {
	to        peer.Peer
	begin     func() bool // if set, the request is only written if it returns true
	withdrawn bool        // begin returned false
}

// Resolve implements gax.CallOption. Unlike gax.WithGRPCOptions, it keeps the options of
// the caller's client.
func (t *sendTracker) Resolve(s *gax.CallSettings) {
	s.GRPC = append([]grpc.CallOption{grpc.Peer(&t.to)}, s.GRPC...)
	if t.begin != nil {
		s.GRPC = append(s.GRPC, grpc.ForceCodecV2(beginCodec{encoding.GetCodecV2(proto.Name), t}))
	}
}

// sent reports whether the request may have reached the service.
func (t *sendTracker) sent() bool { return t.to.Addr != nil && !t.withdrawn }

// beginCodec calls a sendTracker's begin function just before a request is written, and
// aborts the request if begin returns false. A codec is the right hook because gRPC encodes a
// request after it has a connection and a stream, immediately before writing it.
type beginCodec struct {
	encoding.CodecV2
	tracker *sendTracker
}

// Name implements encoding.CodecV2. An empty name keeps the default content type.
func (beginCodec) Name() string { return "" }

// Marshal implements encoding.CodecV2.
func (c beginCodec) Marshal(v any) (mem.BufferSlice, error) {
	if !c.tracker.begin() {
		c.tracker.withdrawn = true
		return nil, context.Canceled
	}
	return c.CodecV2.Marshal(v)
}
