package share

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ackRange is a run of offsets with the same kind of ack.
type ackRange struct {
	partition   int32
	first, last int64
	kind        int8
}

var errNoSession = errors.New("the share session with the broker was lost")

// rangesOf joins sorted acks into ranges.
func rangesOf(acks []*ack) []ackRange {
	var out []ackRange
	for _, x := range acks {
		rec := x.a.rec
		if n := len(out); n > 0 {
			if l := &out[n-1]; l.partition == rec.Partition && l.kind == x.kind && l.last+1 == rec.Offset {
				l.last++
				continue
			}
		}
		out = append(out, ackRange{rec.Partition, rec.Offset, rec.Offset, x.kind})
	}
	return out
}

// acknowledge sends one ShareAcknowledge. The ranges must be sorted by partition and offset.
// It doesn't retry, because the broker refuses a repeated ack just as it refuses a stale
// ack. The caller holds s.turn.
func (s *session) acknowledge(ctx context.Context, ranges []ackRange) (*kmsg.ShareAcknowledgeResponse, error) {
	if s.epoch == 0 {
		return nil, errNoSession
	}
	req := s.ackRequest(s.epoch, ranges)
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	kresp, err := s.r.cl.Broker(int(s.broker)).Request(ctx, req)
	if err != nil {
		s.failedAcks++
		s.reset() // the broker may or may not have advanced the session epoch
		return nil, err
	}
	resp := kresp.(*kmsg.ShareAcknowledgeResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		s.failedAcks++
		s.reset()
		return nil, err
	}
	s.failedAcks = 0
	s.advanceEpoch()
	return resp, nil
}

func (s *session) ackRequest(epoch int32, ranges []ackRange) *kmsg.ShareAcknowledgeRequest {
	req := kmsg.NewPtrShareAcknowledgeRequest()
	req.GroupID, req.MemberID, req.ShareSessionEpoch = &s.r.sub.Group, &s.r.member, epoch
	t := kmsg.NewShareAcknowledgeRequestTopic()
	t.TopicID = s.r.sub.Topic.ID
	for _, x := range ranges {
		if n := len(t.Partitions); n == 0 || t.Partitions[n-1].Partition != x.partition {
			p := kmsg.NewShareAcknowledgeRequestTopicPartition()
			p.Partition = x.partition
			t.Partitions = append(t.Partitions, p)
		}
		b := kmsg.NewShareAcknowledgeRequestTopicPartitionAcknowledgementBatch()
		b.FirstOffset, b.LastOffset, b.AcknowledgeTypes = x.first, x.last, []int8{x.kind}
		p := &t.Partitions[len(t.Partitions)-1]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, b)
		req.IsRenewAck = req.IsRenewAck || x.kind == ackRenew
	}
	if len(t.Partitions) > 0 {
		req.Topics = append(req.Topics, t)
	}
	return req
}

// close ends the session at the broker, which releases the session's records.
func (s *session) close(ctx context.Context) error {
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-s.turn }()
	if s.epoch == 0 {
		return nil
	}
	kresp, err := s.r.cl.Broker(int(s.broker)).Request(ctx, s.ackRequest(-1, nil))
	s.reset()
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(kresp.(*kmsg.ShareAcknowledgeResponse).ErrorCode)
	if errors.Is(err, kerr.ShareSessionNotFound) {
		return nil
	}
	return err
}
