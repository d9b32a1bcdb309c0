package kafka

import (
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareStartOffsets makes the reported start offset of a share group ignore the group's latest
// acknowledgement request, as Kafka's does (KAF-F-701). kfake reports the current offset.
type shareStartOffsets struct {
	mu sync.Mutex
	// latest is the first offset of the latest acknowledgement request. The start offset was
	// no higher than that before the request.
	latest map[sharePartition]int64
}

type sharePartition struct {
	group     string
	topic     [16]byte
	partition int32
}

func (s *shareStartOffsets) record(p sharePartition, firstOffset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest[p] = firstOffset
}

func (s *shareStartOffsets) forget(matches func(sharePartition) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.latest, func(p sharePartition, _ int64) bool { return matches(p) })
}

func (s *shareStartOffsets) recordAcknowledge(kreq kmsg.Request, kresp kmsg.Response) {
	req := kreq.(*kmsg.ShareAcknowledgeRequest)
	if req.GroupID == nil || kresp.(*kmsg.ShareAcknowledgeResponse).ErrorCode != 0 {
		return
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if len(p.AcknowledgementBatches) > 0 {
				s.record(sharePartition{*req.GroupID, t.TopicID, p.Partition}, p.AcknowledgementBatches[0].FirstOffset)
			}
		}
	}
}

func (s *shareStartOffsets) recordFetch(kreq kmsg.Request, kresp kmsg.Response) {
	req := kreq.(*kmsg.ShareFetchRequest)
	if req.GroupID == nil || kresp.(*kmsg.ShareFetchResponse).ErrorCode != 0 {
		return
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if len(p.AcknowledgementBatches) > 0 {
				s.record(sharePartition{*req.GroupID, t.TopicID, p.Partition}, p.AcknowledgementBatches[0].FirstOffset)
			}
		}
	}
}

func (s *shareStartOffsets) forgetAltered(kreq kmsg.Request, kresp kmsg.Response) {
	group := kreq.(*kmsg.AlterShareGroupOffsetsRequest).GroupID
	for _, t := range kresp.(*kmsg.AlterShareGroupOffsetsResponse).Topics {
		for _, altered := range t.Partitions {
			s.forget(func(p sharePartition) bool {
				return altered.ErrorCode == 0 && p == sharePartition{group, t.TopicID, altered.Partition}
			})
		}
	}
}

func (s *shareStartOffsets) forgetDeletedOffsets(kreq kmsg.Request, kresp kmsg.Response) {
	group := kreq.(*kmsg.DeleteShareGroupOffsetsRequest).GroupID
	for _, t := range kresp.(*kmsg.DeleteShareGroupOffsetsResponse).Topics {
		s.forget(func(p sharePartition) bool { return t.ErrorCode == 0 && p.group == group && p.topic == t.TopicID })
	}
}

func (s *shareStartOffsets) forgetDeletedGroups(_ kmsg.Request, kresp kmsg.Response) {
	for _, g := range kresp.(*kmsg.DeleteGroupsResponse).Groups {
		s.forget(func(p sharePartition) bool { return g.ErrorCode == 0 && p.group == g.Group })
	}
}

func (s *shareStartOffsets) lowerStartOffsets(_ kmsg.Request, kresp kmsg.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range kresp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		for _, t := range g.Topics {
			for i, p := range t.Partitions {
				if first, ok := s.latest[sharePartition{g.GroupID, t.TopicID, p.Partition}]; ok {
					t.Partitions[i].StartOffset = min(p.StartOffset, first)
				}
			}
		}
	}
}
