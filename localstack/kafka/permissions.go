package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DenyAdmin limits all clients to what the ACLs READ and WRITE allow if deny is
// true, and lifts that limit otherwise. Limited clients can publish, consume
// and run transactions. They can't create, delete or alter topics, delete
// groups, or read or alter configs. The limit outlasts a restart.
func (k *Emulator) DenyAdmin(deny bool) { k.backend.denyAdmin.Store(deny) }

// installDenials makes the cluster refuse administration while denyAdmin is set. Like
// Kafka, it checks the permission before it checks whether a topic exists.
func (b *backend) installDenials(cluster *kfake.Cluster) {
	deny := func(err *kerr.Error, resource kmsg.ConfigResourceType, keys ...kmsg.Key) {
		cluster.Fault(kfake.Fault{Keys: keys, Err: err, Count: -1, When: func(req kmsg.Request) bool {
			return b.denyAdmin.Load() && namesResourceType(req, resource)
		}})
	}
	deny(kerr.TopicAuthorizationFailed, kmsg.ConfigResourceTypeTopic, kmsg.DescribeConfigs, kmsg.IncrementalAlterConfigs, kmsg.AlterConfigs,
		kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.DeleteRecords)
	deny(kerr.GroupAuthorizationFailed, kmsg.ConfigResourceTypeGroupConfig, kmsg.DescribeConfigs, kmsg.IncrementalAlterConfigs,
		kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.DeleteShareGroupOffsets)
	deny(kerr.ClusterAuthorizationFailed, kmsg.ConfigResourceTypeBroker, kmsg.DescribeConfigs, kmsg.IncrementalAlterConfigs)
}

// namesResourceType reports whether a denial for resource type t applies to
// req. A request to describe or incrementally alter configs must name a
// resource of that type. For any other request it returns true.
func namesResourceType(req kmsg.Request, t kmsg.ConfigResourceType) bool {
	switch req := req.(type) {
	case *kmsg.DescribeConfigsRequest:
		return slices.ContainsFunc(req.Resources, func(r kmsg.DescribeConfigsRequestResource) bool { return r.ResourceType == t })
	case *kmsg.IncrementalAlterConfigsRequest:
		return slices.ContainsFunc(req.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) bool { return r.ResourceType == t })
	}
	return true
}
