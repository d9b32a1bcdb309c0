package pubsub

import (
	"context"
	"time"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// snapshot records the messages that a subscription had not acked when it was
// taken.
type snapshot struct {
	cfg     *pb.Snapshot
	unacked map[string]bool // by message ID
	taken   time.Time       // messages published later count as unacked too
}

// A snapshot expires snapshotLife after its oldest unacked message was
// published. CreateSnapshot refuses a snapshot that would expire within
// minSnapshotLife (PS-F-701).
const (
	snapshotLife    = 7 * 24 * time.Hour
	minSnapshotLife = time.Hour
)

// Seek moves a subscription to a time or a snapshot. Earlier messages become
// acked. Later messages become unacked, if they are still retained (PS-F-29).
func (s *Server) Seek(_ context.Context, r *pb.SeekRequest) (*pb.SeekResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q, err := s.consumableLocked(r.Subscription)
	if err != nil {
		return nil, err
	}
	switch target := r.Target.(type) {
	case *pb.SeekRequest_Time:
		if target.Time == nil {
			return nil, invalid("No time was specified in the SeekRequest")
		}
		at := target.Time.AsTime()
		q.seek(func(m *pb.PubsubMessage) bool { return !m.PublishTime.AsTime().Before(at) })
	case *pb.SeekRequest_Snapshot:
		snap := s.snapshotLocked(target.Snapshot)
		if snap == nil {
			return nil, status.Error(codes.NotFound, "Snapshot does not exist")
		}
		if q.topic == nil || q.topic.cfg.Name != snap.cfg.Topic {
			return nil, status.Error(codes.FailedPrecondition, "The snapshot is of another topic")
		}
		q.seek(func(m *pb.PubsubMessage) bool {
			return snap.unacked[m.MessageId] || m.PublishTime.AsTime().After(snap.taken)
		})
	default:
		return nil, invalid("No target was specified in the SeekRequest. Must specify either a time or a snapshot")
	}
	return &pb.SeekResponse{}, nil
}

// seek marks the messages that wanted accepts as unacked, and all others as
// acked. It ends all leases.
func (q *subscription) seek(wanted func(*pb.PubsubMessage) bool) {
	q.applyRetention()
	items := append([]*item(nil), q.all.items[q.all.head:]...)
	q.dropAllMessages()
	for _, old := range items {
		it := &item{msg: old.msg, size: old.size, attempts: old.attempts, state: done}
		q.all.push(it)
		if !wanted(it.msg) {
			continue
		}
		it.state = ready
		q.open++
		if q.cfg.EnableMessageOrdering && it.msg.OrderingKey != "" {
			q.laneOf(it.msg.OrderingKey).append(it)
		} else {
			q.enqueue(it)
		}
	}
	q.wakeAllWaiters()
}

// snapshotLocked returns the named snapshot, or nil if it is missing or has expired.
func (s *Server) snapshotLocked(name string) *snapshot {
	snap := s.snapshots[name]
	if snap != nil && !s.clock.Now().Before(snap.cfg.ExpireTime.AsTime()) {
		delete(s.snapshots, name)
		return nil
	}
	return snap
}

// CreateSnapshot implements the Subscriber service. A snapshot doesn't retain
// messages itself, so Seek restores only the acked messages that the retention
// settings have kept.
func (s *Server) CreateSnapshot(_ context.Context, r *pb.CreateSnapshotRequest) (*pb.Snapshot, error) {
	if err := checkName("snapshots", r.Name); err != nil {
		return nil, err
	}
	if err := checkLabels(r.Labels); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	q, err := s.consumableLocked(r.Subscription)
	if err != nil {
		return nil, err
	}
	if s.snapshotLocked(r.Name) != nil {
		return nil, status.Error(codes.AlreadyExists, "Snapshot already exists")
	}
	now := s.clock.Now()
	snap := &snapshot{taken: now, unacked: map[string]bool{}, cfg: &pb.Snapshot{Name: r.Name, Topic: q.cfg.Topic, Labels: r.Labels}}
	expires := now.Add(snapshotLife)
	q.applyRetention()
	for _, it := range q.all.items[q.all.head:] {
		if it.state != done {
			snap.unacked[it.msg.MessageId] = true
			if at := it.msg.PublishTime.AsTime().Add(snapshotLife); at.Before(expires) {
				expires = at
			}
		}
	}
	if expires.Sub(now) < minSnapshotLife {
		return nil, status.Error(codes.FailedPrecondition, "The backlog is too old: the snapshot would expire in less than an hour")
	}
	snap.cfg.ExpireTime = timestamppb.New(expires)
	s.snapshots[r.Name] = snap
	return snap.cfg, nil
}

// GetSnapshot implements the Subscriber service.
func (s *Server) GetSnapshot(_ context.Context, r *pb.GetSnapshotRequest) (*pb.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if snap := s.snapshotLocked(r.Snapshot); snap != nil {
		return snap.cfg, nil
	}
	return nil, status.Error(codes.NotFound, "Snapshot does not exist")
}

// ListSnapshots implements the Subscriber service.
func (s *Server) ListSnapshots(_ context.Context, r *pb.ListSnapshotsRequest) (*pb.ListSnapshotsResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, next, err := paginate(s.snapshots, r.Project+"/", r.PageSize, r.PageToken)
	if err != nil {
		return nil, err
	}
	res := &pb.ListSnapshotsResponse{NextPageToken: next}
	for _, n := range names {
		if snap := s.snapshotLocked(n); snap != nil {
			res.Snapshots = append(res.Snapshots, snap.cfg)
		}
	}
	return res, nil
}

// UpdateSnapshot implements the Subscriber service.
func (s *Server) UpdateSnapshot(_ context.Context, r *pb.UpdateSnapshotRequest) (*pb.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	snap := s.snapshotLocked(r.GetSnapshot().GetName())
	if snap == nil {
		return nil, status.Error(codes.NotFound, "Snapshot does not exist")
	}
	cfg := proto.Clone(snap.cfg).(*pb.Snapshot)
	for _, path := range r.GetUpdateMask().GetPaths() {
		switch path {
		case "labels":
			cfg.Labels = r.Snapshot.Labels
		case "expire_time":
			if r.Snapshot.ExpireTime == nil {
				return nil, invalid("expire_time is not set")
			}
			cfg.ExpireTime = r.Snapshot.ExpireTime
		default:
			return nil, invalid("Invalid update_mask provided in the request: %q can't be updated", path)
		}
	}
	snap.cfg = cfg
	return cfg, nil
}

// DeleteSnapshot implements the Subscriber service.
func (s *Server) DeleteSnapshot(_ context.Context, r *pb.DeleteSnapshotRequest) (*emptypb.Empty, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.snapshotLocked(r.Snapshot) == nil {
		return nil, status.Error(codes.NotFound, "Snapshot does not exist")
	}
	delete(s.snapshots, r.Snapshot)
	return &emptypb.Empty{}, nil
}
