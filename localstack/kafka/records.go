package kafka

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The offsets of fields in the header of a record batch.
const (
	lengthOffset         = 8
	lengthEnd            = 12 // the length counts the bytes from here on
	checksumOffset       = 17
	attributesOffset     = 21 // the checksum covers the bytes from here on
	firstTimestampOffset = 27
	maxTimestampOffset   = 35
	batchHeaderSize      = 61
)

const (
	// appendTimeFlag is the batch attribute that means LogAppendTime.
	appendTimeFlag = 1 << 3
	// storedAppendTimeFlag is an unused batch attribute that replaces appendTimeFlag inside
	// kfake. If kfake sees appendTimeFlag, it overwrites the batch's timestamps without updating
	// the checksum, and the batch becomes unreadable.
	storedAppendTimeFlag = 1 << 14
)

// recordRules are the topic configs that Kafka applies to produced records, and kfake doesn't
// (KAF-F-450).
type recordRules struct {
	compacted, appendTime bool
	maxAge, maxAhead      int64 // of a timestamp, in milliseconds
}

func recordRulesOf(configs map[string]*string) recordRules {
	value := func(name string) string {
		if v := configs[name]; v != nil {
			return strings.TrimSpace(*v)
		}
		s, _ := topicSetting(name)
		return s.value
	}
	millis := func(name string) int64 {
		n, err := strconv.ParseInt(value(name), 10, 64)
		if err != nil {
			return math.MaxInt64
		}
		return n
	}
	return recordRules{
		compacted:  strings.Contains(value("cleanup.policy"), "compact"),
		appendTime: value("message.timestamp.type") == "LogAppendTime",
		maxAge:     millis("message.timestamp.before.max.ms"),
		maxAhead:   millis("message.timestamp.after.max.ms"),
	}
}

// applyRecordRules makes the cluster refuse the batches that their topic's configs forbid, and
// set the timestamps on topics with LogAppendTime.
func applyRecordRules(cluster *kfake.Cluster) {
	cluster.ControlKey(int16(kmsg.Produce), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		req, now := kreq.(*kmsg.ProduceRequest), time.Now().UnixMilli()
		for _, t := range req.Topics {
			var topic *kfake.TopicInfo
			if req.Version >= 13 { // these versions identify a topic only by its ID
				topic = cluster.TopicIDInfo(t.TopicID)
			} else {
				topic = cluster.TopicInfo(t.Topic)
			}
			if topic == nil {
				continue
			}
			rules := recordRulesOf(topic.Configs)
			for _, p := range t.Partitions {
				if err := rules.check(p.Records, now); err != nil {
					refuseOnce(cluster, req, kfake.Fault{Topic: topic.Topic, Partitions: []int32{p.Partition}, Err: err})
				} else if rules.appendTime {
					setAppendTime(p.Records, now)
				}
			}
		}
		return nil, nil, false
	})
}

// check returns the error with which Kafka would refuse a batch, or nil. It leaves a malformed
// batch to kfake.
func (r recordRules) check(raw []byte, now int64) *kerr.Error {
	var batch kmsg.RecordBatch
	if batch.ReadFrom(raw) != nil {
		return nil
	}
	// Decompress the records only if one of them can be invalid. Some clients leave MaxTimestamp
	// unset.
	if !r.compacted && r.maxAge == math.MaxInt64 && batch.FirstTimestamp <= batch.MaxTimestamp && batch.MaxTimestamp-now <= r.maxAhead {
		return nil
	}
	records, _ := kfake.BatchRecords(batch)
	var refusal *kerr.Error
	for _, record := range records {
		const noTimestamp = -1
		switch at := batch.FirstTimestamp + record.TimestampDelta64; {
		case r.compacted && record.Key == nil:
			refusal = kerr.InvalidRecord
		case !r.appendTime && at != noTimestamp && (now-at > r.maxAge || at-now > r.maxAhead):
			return kerr.InvalidTimestamp // Kafka prefers this error if a batch has both faults
		}
	}
	return refusal
}

// setAppendTime replaces the timestamps in the header of a batch with now.
func setAppendTime(batch []byte, now int64) {
	editHeader(batch, func(attributes uint16) uint16 {
		binary.BigEndian.PutUint64(batch[firstTimestampOffset:], uint64(now))
		binary.BigEndian.PutUint64(batch[maxTimestampOffset:], uint64(now))
		return attributes | storedAppendTimeFlag
	})
}

// restoreAppendTimeFlags replaces storedAppendTimeFlag with appendTimeFlag in a partition's
// fetched batches.
func restoreAppendTimeFlags(batches []byte) {
	for len(batches) >= batchHeaderSize {
		size := lengthEnd + int64(binary.BigEndian.Uint32(batches[lengthOffset:]))
		if size > int64(len(batches)) {
			return
		}
		if binary.BigEndian.Uint16(batches[attributesOffset:])&storedAppendTimeFlag != 0 {
			editHeader(batches[:size], func(attributes uint16) uint16 { return attributes&^storedAppendTimeFlag | appendTimeFlag })
		}
		batches = batches[size:]
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// editHeader calls edit, stores the attributes that it returns, and updates the checksum of the
// batch. It leaves a corrupt batch unchanged.
func editHeader(batch []byte, edit func(attributes uint16) uint16) {
	checksum := func() uint32 { return crc32.Checksum(batch[attributesOffset:], castagnoli) }
	if len(batch) < batchHeaderSize || binary.BigEndian.Uint32(batch[checksumOffset:]) != checksum() {
		return
	}
	binary.BigEndian.PutUint16(batch[attributesOffset:], edit(binary.BigEndian.Uint16(batch[attributesOffset:])))
	binary.BigEndian.PutUint32(batch[checksumOffset:], checksum())
}
