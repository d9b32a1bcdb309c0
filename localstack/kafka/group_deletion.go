package kafka

import (
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// persistGroupDeletion makes the cluster delete a group's offsets before it
// deletes the group. kfake writes the deletion of an offset to disk, but not
// the deletion of a group. The old offsets would otherwise return after a
// crash, and consumers could skip records of a recreated topic.
func (b *backend) persistGroupDeletion(cluster *kfake.Cluster, held *heldRequests) {
	cluster.ControlKey(int16(kmsg.DeleteGroups), func(req kmsg.Request) (kmsg.Response, error, bool) {
		var groups []*kfake.GroupInfo
		for _, name := range req.(*kmsg.DeleteGroupsRequest).Groups {
			if g := cluster.GroupInfo(name); g != nil && len(g.Members) == 0 && len(g.Commits) > 0 {
				groups = append(groups, g)
			}
		}
		if len(groups) == 0 {
			return nil, nil, false
		}
		err := net.ErrClosed // the result if the emulator is stopping
		held.hold(cluster, func() { err = b.deleteOffsets(groups) })
		if err != nil {
			cluster.KeepControl()
		}
		return nil, err, err != nil // an error closes the connection, and the client retries
	})
}

// deleteOffsets deletes all offsets of the groups.
func (b *backend) deleteOffsets(groups []*kfake.GroupInfo) error {
	cl, err := b.newDirectClient()
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, g := range groups {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = g.Group
		for name, commits := range g.Commits {
			topic := kmsg.OffsetDeleteRequestTopic{Topic: name}
			for id := range commits {
				topic.Partitions = append(topic.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: id})
			}
			req.Topics = append(req.Topics, topic)
		}
		// Ignore error codes in the response. A broker that refuses this
		// request also refuses to delete the group.
		if _, err := req.RequestWith(ctx, cl); err != nil {
			return err
		}
	}
	return nil
}

// dialDirect connects to the broker whose proxy listens at addr. It bypasses
// the proxy, so no fault applies.
func (b *backend) dialDirect(ctx context.Context, network, addr string) (net.Conn, error) {
	n := slices.Index(b.config.Advertise, addr)
	b.mu.Lock()
	ports := b.ports
	b.mu.Unlock()
	switch {
	case n >= 0 && !b.overTCP:
		return b.dial(n, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	case n >= 0 && n < len(ports):
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[n])))
	}
	return nil, net.ErrClosed
}

// newDirectClient returns a client that bypasses the fault proxies.
func (b *backend) newDirectClient() (*kgo.Client, error) {
	opts := []kgo.Opt{kgo.SeedBrokers(b.config.Advertise...), kgo.Dialer(b.dialDirect), kgo.RequestRetries(0), kgo.DisableClientMetrics()}
	if b.config.User != "" {
		opts = append(opts, kgo.SASL(scram.Auth{User: b.config.User, Pass: b.config.Password}.AsSha256Mechanism()))
	}
	return kgo.NewClient(opts...)
}
