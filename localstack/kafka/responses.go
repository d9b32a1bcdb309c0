package kafka

import (
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// responseRewriters returns the functions with which the proxy corrects kfake's
// responses. Most of them add fields that Kafka sends and kfake omits. franz-go
// doesn't need those fields, but the Java client fails without them.
func responseRewriters(topicName func(id [16]byte) string) map[kmsg.Key]func(kmsg.Request, kmsg.Response) {
	var epochs producerEpochs
	shares := &shareStartOffsets{latest: map[sharePartition]int64{}}
	return map[kmsg.Key]func(kmsg.Request, kmsg.Response){
		kmsg.CreateTopics:            completeCreateTopics,
		kmsg.DescribeConfigs:         completeDescribeConfigs,
		kmsg.IncrementalAlterConfigs: completeAlterConfigs,
		kmsg.DescribeTopicPartitions: completePartitions,
		kmsg.ConsumerGroupDescribe:   func(_ kmsg.Request, resp kmsg.Response) { nameAssignedTopics(resp, topicName) },
		kmsg.InitProducerID:          epochs.recordEpoch,
		kmsg.EndTxn:                  epochs.fenceOldEpoch,

		kmsg.ShareAcknowledge:          shares.recordAcknowledge,
		kmsg.ShareFetch:                shares.recordFetch,
		kmsg.AlterShareGroupOffsets:    shares.forgetAltered,
		kmsg.DeleteShareGroupOffsets:   shares.forgetDeletedOffsets,
		kmsg.DeleteGroups:              shares.forgetDeletedGroups,
		kmsg.DescribeShareGroupOffsets: shares.lowerStartOffsets,
	}
}

func completeCreateTopics(req kmsg.Request, resp kmsg.Response) {
	refused, topics := invalidTopics(req), resp.(*kmsg.CreateTopicsResponse).Topics
	for i := range topics {
		if t := &topics[i]; t.ErrorCode == 0 {
			completeNewTopic(t)
		} else {
			refused[t.Topic].setErrorMessage(t.ErrorCode, &t.ErrorMessage)
		}
	}
}

func completeAlterConfigs(req kmsg.Request, resp kmsg.Response) {
	refused, resources := invalidTopics(req), resp.(*kmsg.IncrementalAlterConfigsResponse).Resources
	for i, r := range resources {
		refused[r.ResourceName].setErrorMessage(r.ErrorCode, &resources[i].ErrorMessage)
	}
}

func completeDescribeConfigs(req kmsg.Request, resp kmsg.Response) {
	asked, got := req.(*kmsg.DescribeConfigsRequest).Resources, resp.(*kmsg.DescribeConfigsResponse).Resources
	for i := range min(len(asked), len(got)) { // kfake keeps the order of the request
		completeDescription(&got[i], asked[i].ConfigNames)
	}
}

func completeNewTopic(t *kmsg.CreateTopicsResponseTopic) {
	for i := range t.Configs {
		t.Configs[i].Source = int8(kmsg.ConfigSourceDynamicTopicConfig)
	}
	for _, s := range topicSettings {
		if !slices.ContainsFunc(t.Configs, func(c kmsg.CreateTopicsResponseTopicConfig) bool { return c.Name == s.name }) {
			t.Configs = append(t.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: s.name, Value: &s.value, Source: int8(kmsg.ConfigSourceDefaultConfig)})
		}
	}
}

// completeDescription adds the default configs that kfake doesn't know to a
// DescribeConfigs result. If names isn't nil, it adds only the named configs.
func completeDescription(r *kmsg.DescribeConfigsResponseResource, names []string) {
	var settings []setting
	switch {
	case r.ErrorCode != 0:
	case r.ResourceType == kmsg.ConfigResourceTypeTopic:
		settings = topicSettings
	case r.ResourceType == kmsg.ConfigResourceTypeBroker:
		settings = brokerSettings
	}
	for _, s := range settings {
		if i := slices.IndexFunc(r.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == s.name }); i >= 0 {
			r.Configs[i].ConfigType = s.kind
		} else if names == nil || slices.Contains(names, s.name) {
			r.Configs = append(r.Configs, kmsg.DescribeConfigsResponseResourceConfig{
				Name: s.name, Value: &s.value, ConfigType: s.kind, Source: kmsg.ConfigSourceDefaultConfig, IsDefault: true})
		}
	}
}

// completePartitions replaces null lists of eligible leaders with empty ones.
func completePartitions(_ kmsg.Request, resp kmsg.Response) {
	for _, t := range resp.(*kmsg.DescribeTopicPartitionsResponse).Topics {
		for i := range t.Partitions {
			t.Partitions[i].EligibleLeaderReplicas, t.Partitions[i].LastKnownELR = []int32{}, []int32{}
		}
	}
}

// nameAssignedTopics adds topic names to assignments, in which kfake sets only the IDs.
func nameAssignedTopics(resp kmsg.Response, topicName func([16]byte) string) {
	for _, g := range resp.(*kmsg.ConsumerGroupDescribeResponse).Groups {
		for _, m := range g.Members {
			for _, a := range []kmsg.Assignment{m.Assignment, m.TargetAssignment} {
				for i, t := range a.TopicPartitions {
					a.TopicPartitions[i].Topic = topicName(t.TopicID)
				}
			}
		}
	}
}

// producerEpochs holds the last InitProducerId response of each transactional
// ID, so that the proxy can fence old producers. kfake itself treats an EndTxn
// from the previous epoch as a retry, and doesn't return PRODUCER_FENCED.
type producerEpochs struct{ last sync.Map }

func (e *producerEpochs) recordEpoch(kreq kmsg.Request, kresp kmsg.Response) {
	req, resp := kreq.(*kmsg.InitProducerIDRequest), kresp.(*kmsg.InitProducerIDResponse)
	if req.TransactionalID != nil && resp.ErrorCode == 0 {
		e.last.Store(*req.TransactionalID, resp)
	}
}

func (e *producerEpochs) fenceOldEpoch(kreq kmsg.Request, kresp kmsg.Response) {
	req, resp := kreq.(*kmsg.EndTxnRequest), kresp.(*kmsg.EndTxnResponse)
	v, _ := e.last.Load(req.TransactionalID)
	last, _ := v.(*kmsg.InitProducerIDResponse)
	asRetry := resp.ErrorCode == 0 || resp.ErrorCode == kerr.InvalidTxnState.Code
	if asRetry && last != nil && req.ProducerID == last.ProducerID && req.ProducerEpoch < last.ProducerEpoch {
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = kerr.ProducerFenced.Code, -1, -1
	}
}

var groupStates = []string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Assigning", "Reconciling"}

// ignoreFilterCase makes the filters of ListGroups case-insensitive, as Kafka's
// are. The Java client sends the type "Classic", and kfake compares it with
// "classic".
func ignoreFilterCase(cluster *kfake.Cluster) {
	cluster.ControlKey(int16(kmsg.ListGroups), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		req := kreq.(*kmsg.ListGroupsRequest)
		for i, name := range req.TypesFilter {
			req.TypesFilter[i] = strings.ToLower(name)
		}
		for i, name := range req.StatesFilter {
			if n := slices.IndexFunc(groupStates, func(s string) bool { return strings.EqualFold(s, name) }); n >= 0 {
				req.StatesFilter[i] = groupStates[n]
			}
		}
		return nil, nil, false
	})
}
