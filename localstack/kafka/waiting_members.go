package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// waitingMembers corrects how kfake treats a member of a classic group that waits for a
// JoinGroup or SyncGroup response (KAF-F-620):
//
//   - kfake lets the member's session expire, so the emulator sends heartbeats for it.
//   - If the member leaves while it waits in SyncGroup, kfake miscounts the
//     group, and the next rebalance lasts until its timeout. So the emulator
//     holds back a follower's SyncGroup request until the group has left the
//     state CompletingRebalance.
type waitingMembers struct {
	cluster   *kfake.Cluster
	newClient func() (*kgo.Client, error)
	leaders   sync.Map // the IDs of the leaders that have not yet sent SyncGroup

	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.RWMutex // held for reading during GroupInfo, which hangs on a closed cluster
}

func newWaitingMembers(newClient func() (*kgo.Client, error)) *waitingMembers {
	w := &waitingMembers{newClient: newClient}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

func (w *waitingMembers) install(cluster *kfake.Cluster, held *heldRequests) {
	w.cluster = cluster
	cluster.ControlKey(int16(kmsg.JoinGroup), func(req kmsg.Request) (kmsg.Response, error, bool) {
		join := req.(*kmsg.JoinGroupRequest)
		interval := time.Duration(join.SessionTimeoutMillis) * time.Millisecond / 3
		if g := w.group(join.Group); g != nil && join.MemberID != "" && interval > 0 {
			member := kmsg.HeartbeatRequest{Group: join.Group, Generation: g.Epoch, MemberID: join.MemberID, InstanceID: join.InstanceID}
			go w.keepAlive(member, "PreparingRebalance", interval, interval)
		}
		return nil, nil, false
	})
	cluster.ControlKey(int16(kmsg.SyncGroup), func(req kmsg.Request) (kmsg.Response, error, bool) {
		const state = "CompletingRebalance"
		s := req.(*kmsg.SyncGroupRequest)
		member := kmsg.HeartbeatRequest{Group: s.Group, Generation: s.Generation, MemberID: s.MemberID, InstanceID: s.InstanceID}
		if _, leader := w.leaders.LoadAndDelete(s.MemberID); !leader && len(s.GroupAssignment) == 0 && w.isWaiting(member, state) {
			held.hold(cluster, func() { w.keepAlive(member, state, time.Millisecond, kafkaMinSession/3) })
		}
		return nil, nil, false
	})
}

// recordLeader records the group's leader. It is called with each JoinGroup
// response before the member receives it.
func (w *waitingMembers) recordLeader(resp *kmsg.JoinGroupResponse) {
	if resp.ErrorCode == 0 && resp.LeaderID == resp.MemberID {
		w.leaders.Store(resp.MemberID, nil)
	}
}

// keepAlive sends a heartbeat for the member every interval, and returns once
// the member no longer waits in the given group state. It first checks the
// state after delay, and doubles the delay until it reaches interval.
func (w *waitingMembers) keepAlive(member kmsg.HeartbeatRequest, state string, delay, interval time.Duration) {
	var client *kgo.Client
	for ; ; delay = min(2*delay, interval) {
		select {
		case <-time.After(delay):
		case <-w.ctx.Done():
		}
		if !w.isWaiting(member, state) {
			return
		}
		if delay < interval {
			continue
		}
		if client == nil {
			var err error
			if client, err = w.newClient(); err != nil {
				return
			}
			defer client.Close()
		}
		_, _ = member.RequestWith(w.ctx, client) // the next check shows whether it is still a member
	}
}

// isWaiting reports whether the member still belongs to the group, and the
// group is still in the member's generation and in the given state.
func (w *waitingMembers) isWaiting(member kmsg.HeartbeatRequest, state string) bool {
	if g := w.group(member.Group); g != nil && g.Epoch == member.Generation && g.State == state {
		for _, m := range g.Members {
			if m.MemberID == member.MemberID {
				return true
			}
		}
	}
	return false
}

// group returns kfake's description of a group. It returns nil if the group
// doesn't exist or close has been called.
func (w *waitingMembers) group(name string) *kfake.GroupInfo {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.ctx.Err() != nil {
		return nil
	}
	return w.cluster.GroupInfo(name)
}

// close stops the heartbeats. It must be called before the cluster is closed.
func (w *waitingMembers) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancel()
}
