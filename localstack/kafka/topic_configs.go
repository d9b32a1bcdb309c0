package kafka

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// setting is a config's name, type and default.
type setting struct {
	name    string
	kind    kmsg.ConfigType
	value   string
	choices []string // the valid values; nil allows any value of the type
}

const maxLong = "9223372036854775807"

// topicSettings are the topic configs of Kafka 4.x. The default of segment.bytes is kfake's.
var topicSettings = []setting{
	{"cleanup.policy", kmsg.ConfigTypeList, "delete", []string{"compact", "delete"}},
	{"compression.gzip.level", kmsg.ConfigTypeInt, "-1", nil},
	{"compression.lz4.level", kmsg.ConfigTypeInt, "9", nil},
	{"compression.type", kmsg.ConfigTypeString, "producer", []string{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"}},
	{"compression.zstd.level", kmsg.ConfigTypeInt, "3", nil},
	{"delete.retention.ms", kmsg.ConfigTypeLong, "86400000", nil},
	{"file.delete.delay.ms", kmsg.ConfigTypeLong, "60000", nil},
	{"flush.messages", kmsg.ConfigTypeLong, maxLong, nil},
	{"flush.ms", kmsg.ConfigTypeLong, maxLong, nil},
	{"follower.replication.throttled.replicas", kmsg.ConfigTypeList, "", nil},
	{"index.interval.bytes", kmsg.ConfigTypeInt, "4096", nil},
	{"leader.replication.throttled.replicas", kmsg.ConfigTypeList, "", nil},
	{"local.retention.bytes", kmsg.ConfigTypeLong, "-2", nil},
	{"local.retention.ms", kmsg.ConfigTypeLong, "-2", nil},
	{"max.compaction.lag.ms", kmsg.ConfigTypeLong, maxLong, nil},
	{"max.message.bytes", kmsg.ConfigTypeInt, "1048588", nil},
	{"message.timestamp.after.max.ms", kmsg.ConfigTypeLong, "3600000", nil},
	{"message.timestamp.before.max.ms", kmsg.ConfigTypeLong, maxLong, nil},
	{"message.timestamp.type", kmsg.ConfigTypeString, "CreateTime", []string{"CreateTime", "LogAppendTime"}},
	{"min.cleanable.dirty.ratio", kmsg.ConfigTypeDouble, "0.5", nil},
	{"min.compaction.lag.ms", kmsg.ConfigTypeLong, "0", nil},
	{"min.insync.replicas", kmsg.ConfigTypeInt, "1", nil},
	{"preallocate", kmsg.ConfigTypeBoolean, "false", nil},
	{"remote.log.copy.disable", kmsg.ConfigTypeBoolean, "false", nil},
	{"remote.log.delete.on.disable", kmsg.ConfigTypeBoolean, "false", nil},
	{"remote.storage.enable", kmsg.ConfigTypeBoolean, "false", nil},
	{"retention.bytes", kmsg.ConfigTypeLong, "-1", nil},
	{"retention.ms", kmsg.ConfigTypeLong, "604800000", nil},
	{"segment.bytes", kmsg.ConfigTypeInt, "104857600", nil},
	{"segment.index.bytes", kmsg.ConfigTypeInt, "10485760", nil},
	{"segment.jitter.ms", kmsg.ConfigTypeLong, "0", nil},
	{"segment.ms", kmsg.ConfigTypeLong, "604800000", nil},
	{"unclean.leader.election.enable", kmsg.ConfigTypeBoolean, "false", nil},
}

// topicSetting returns the topic config with that name.
func topicSetting(name string) (_ setting, known bool) {
	i := slices.IndexFunc(topicSettings, func(s setting) bool { return s.name == name })
	if i < 0 {
		return setting{}, false
	}
	return topicSettings[i], true
}

// Broker configs that this package applies, because kfake doesn't know them.
var (
	autoCreate    = setting{"auto.create.topics.enable", kmsg.ConfigTypeBoolean, "true", nil}
	numPartitions = setting{"num.partitions", kmsg.ConfigTypeInt, "1", nil}

	brokerSettings = []setting{autoCreate, numPartitions}
)

// valueIn returns the setting's value in configs, or its default.
func (s setting) valueIn(configs map[string]string) string {
	if v, ok := configs[s.name]; ok {
		return strings.TrimSpace(v)
	}
	return s.value
}

// check returns an error for a value of the wrong type. It doesn't check numeric ranges.
func (s setting) check(value string) error {
	value = strings.TrimSpace(value)
	items, choices := []string{value}, s.choices
	var err error
	switch s.kind {
	case kmsg.ConfigTypeInt:
		_, err = strconv.ParseInt(value, 10, 32)
	case kmsg.ConfigTypeLong:
		_, err = strconv.ParseInt(value, 10, 64)
	case kmsg.ConfigTypeDouble:
		_, err = strconv.ParseFloat(value, 64)
	case kmsg.ConfigTypeBoolean:
		items, choices = []string{strings.ToLower(value)}, []string{"true", "false"}
	case kmsg.ConfigTypeList:
		items = strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if err != nil {
		return fmt.Errorf("invalid value %q for %s: not a number of type %s", value, s.name, s.kind)
	}
	for _, item := range items {
		if choices != nil && !slices.Contains(choices, item) {
			return fmt.Errorf("invalid value %q for %s: must be one of %s", value, s.name, strings.Join(choices, ", "))
		}
	}
	return nil
}

// checkTopicConfig returns an error if Kafka would refuse to set the config.
func checkTopicConfig(name string, value *string) error {
	s, known := topicSetting(name)
	switch {
	case strings.HasPrefix(name, "kfake."):
		return nil
	case !known:
		return fmt.Errorf("unknown topic config name: %s", name)
	case value == nil:
		return fmt.Errorf("null value for the topic config %s", name)
	}
	return s.check(*value)
}
