package inspect

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/onceline/onceline/adapters/internal/grace"
	"github.com/onceline/onceline/adapters/kafka/internal/client"
	"github.com/onceline/onceline/adapters/kafka/internal/producer"
	"github.com/onceline/onceline/broker"
)

// Kafka can't delete a single record, so a removal moves the group's offset
// past it. That would also skip any earlier records that are to be kept. In
// that case all kept records are first appended to their partition again,
// including those after the removed record, so that their order stays the same.
// The offset moves past a kept record only after its copy is stored, so a crash
// leaves duplicates at worst.

const removing = "remove dead letters from"

// remover removes records for one scan.
type remover struct {
	*Group
	batchMax        int32
	keepsTimestamps bool        // the topic stores any old timestamp unchanged
	producer        *kgo.Client // nil until a record is copied
}

// removal is the progress of a remover in one partition.
type removal struct {
	partition int32
	stored    int64 // the group's offset at the broker, or -1
	start     int64 // the first offset that is neither removed nor copied
	keeps     bool  // a kept record at or after start has been visited
	copies    bool  // all further kept records are copied
}

// newRemover checks that records can be removed, before a redrive publishes any of them.
func (g *Group) newRemover(ctx context.Context) (*remover, error) {
	if err := g.checkEmpty(ctx, removing); err != nil {
		return nil, err
	}
	for _, id := range g.partitionIDs() {
		if n := g.parts[id].settled; n > 0 { // a redrive would resend these acked records, and a delete would copy them as unacked
			return nil, broker.Errorf(broker.ErrUnsupported, nil,
				"%s %s: up to %d messages of partition %d are already acked, and Kafka doesn't report which (KAF-F-701); receive the others, or replay this group from its oldest listed message to make all of them unsettled",
				removing, g.sub.Name(), n, id)
		}
	}
	configs, err := g.cluster.TopicConfigs(ctx, g.topic.Name)
	if err != nil && !client.Denied(err) {
		return nil, g.wrap(err, removing)
	}
	value := func(key string) string { v, _ := client.ConfigValue(configs, key); return v }
	if strings.Contains(value("cleanup.policy"), "compact") {
		return nil, broker.Errorf(broker.ErrUnsupported, nil,
			"%s %s: the topic is compacted, so the copy of a kept message could replace a newer one; set cleanup.policy=delete", removing, g.sub.Name())
	}
	batchMax, _ := strconv.Atoi(value(producer.MaxBytesConfig))
	maxAge := cmp.Or(value("message.timestamp.before.max.ms"), value("message.timestamp.difference.max.ms"))
	return &remover{
		Group: g, batchMax: int32(min(max(cmp.Or(batchMax, 1<<20+producer.DeadLetterOverhead), 512), producer.MaxBatch)),
		keepsTimestamps: value("message.timestamp.type") == "CreateTime" && maxAge == strconv.FormatInt(math.MaxInt64, 10),
	}, nil
}

// apply removes each record of a batch whose entry in remove is true. next is
// the offset after the batch.
func (r *remover) apply(ctx context.Context, p *removal, records []*kgo.Record, remove []bool, next int64) error {
	ctx, cancel := grace.Extend(ctx)
	defer cancel()
	var kept []*kgo.Record
	keptEarlier, copiedEarlier := p.keeps, p.copies
	for i, rec := range records {
		if remove[i] {
			p.copies = p.copies || p.keeps
		} else {
			kept, p.keeps = append(kept, rec), true
		}
	}
	switch {
	case !p.copies && keptEarlier, !p.copies && len(records) > 0 && !remove[0]:
		return nil
	case !p.copies && len(kept) > 0:
		return r.advance(ctx, p, nil, kept[0].Offset)
	case p.copies && !copiedEarlier && keptEarlier:
		// Copy the kept records of earlier batches first. They are read again
		// instead of being held, so that memory use doesn't grow with the
		// partition.
		err := r.eachBatch(ctx, p.partition, p.start, records[0].Offset, func(earlier []*kgo.Record, next int64) error {
			return r.advance(ctx, p, earlier, next)
		})
		if err != nil {
			return err
		}
	}
	return r.advance(ctx, p, kept, next)
}

// advance appends copies of the kept records to their partition, and then moves
// the group's offset to the given offset.
func (r *remover) advance(ctx context.Context, p *removal, kept []*kgo.Record, to int64) error {
	offsets, err := r.storedOffsets(ctx, r.share)
	if err != nil {
		return r.wrap(err, removing)
	}
	if o, ok := offsets[p.partition]; ok && o.at != p.stored && o.at != p.start {
		return broker.Errorf(broker.ErrConflict, nil, "%s %s: another client moved the group's offset in partition %d; retry after it has finished",
			removing, r.sub.Name(), p.partition)
	}
	if err := r.appendCopies(ctx, kept); err != nil {
		return client.Wrap(err, "%s %s: republish the messages that are to stay", removing, r.sub.Name())
	}
	if err := r.setOffsets(ctx, map[int32]int64{p.partition: to}, removing); err != nil {
		return err
	}
	p.stored, p.start = to, to
	return nil
}

func (r *remover) appendCopies(ctx context.Context, records []*kgo.Record) (err error) {
	if len(records) == 0 {
		return nil
	}
	if r.producer == nil {
		r.producer, err = kgo.NewClient(r.cluster.Options(kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchMaxBytes(r.batchMax), kgo.BrokerMaxWriteBytes(producer.MaxBatch), kgo.RequiredAcks(kgo.AllISRAcks()))...)
		if err != nil {
			return err
		}
	}
	copies := make([]*kgo.Record, len(records))
	for i, rec := range records {
		c := &kgo.Record{Topic: rec.Topic, Partition: rec.Partition, Key: rec.Key, Value: rec.Value}
		if c.Headers, c.Timestamp = splitFailedAt(rec); !r.keepsTimestamps {
			c.Headers = append(slices.Clip(c.Headers), kgo.RecordHeader{Key: headerFailedAt, Value: strconv.AppendInt(nil, c.Timestamp.UnixMilli(), 10)})
			c.Timestamp = time.Now()
		}
		copies[i] = c
	}
	// franz-go ignores the context while a record is in flight, so close the
	// client to end the wait.
	defer context.AfterFunc(ctx, r.producer.Close)()
	return r.producer.ProduceSync(ctx, copies...).FirstErr()
}

func (r *remover) close() {
	if r.producer != nil {
		r.producer.Close()
	}
}

// headerFailedAt holds the original timestamp of a copy, in Unix milliseconds,
// if the topic would overwrite or refuse that timestamp. It is valid only as
// the record's last header. Dead-lettering appends headers, so a value from an
// earlier failure is never last.
const headerFailedAt = broker.NativePrefix + "kafka-failed-at"

// splitFailedAt returns the headers and the timestamp that a record had before it was copied.
func splitFailedAt(rec *kgo.Record) ([]kgo.RecordHeader, time.Time) {
	if last := len(rec.Headers) - 1; last >= 0 && rec.Headers[last].Key == headerFailedAt {
		if ms, err := strconv.ParseInt(string(rec.Headers[last].Value), 10, 64); err == nil {
			return rec.Headers[:last], time.UnixMilli(ms)
		}
	}
	return rec.Headers, rec.Timestamp
}
