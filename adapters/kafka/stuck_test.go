package kafka

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// One refusal at its beginning must not leave a receiver without messages for ever.

// refuseOffsets answers OffsetFetch with an error for each partition.
func refuseOffsets(why *kerr.Error) func(kmsg.Request) (kmsg.Response, error, bool) {
	return func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		asked := kreq.(*kmsg.OffsetFetchRequest).Groups[0]
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: asked.Topics[0].Topic, TopicID: asked.Topics[0].TopicID}
		for _, id := range asked.Topics[0].Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: id, ErrorCode: why.Code})
		}
		resp := kreq.ResponseKind().(*kmsg.OffsetFetchResponse)
		resp.Groups = []kmsg.OffsetFetchResponseGroup{{Group: asked.Group, Topics: []kmsg.OffsetFetchResponseGroupTopic{topic}}}
		return resp, nil, true
	}
}

// KAF-F-58.
func TestRefusedOffsetIsAskedAgain(t *testing.T) {
	t.Parallel()
	for protocol, next := range map[string]bool{"classic": false, "consumer": true} {
		for why, told := range map[*kerr.Error]error{kerr.CoordinatorLoadInProgress: nil, kerr.TopicAuthorizationFailed: broker.ErrUnauthorized} {
			t.Run(protocol+"/"+why.Message, func(t *testing.T) {
				t.Parallel()
				c, _ := cluster(t, 2)
				conn := dial(t, c, func(o *Options) { o.NextGen = next })
				publish(t, openPublisher(t, conn, "t"), messages(6, 0, "a", "b", "c", "d")...)
				c.ControlKey(int16(kmsg.OffsetFetch), refuseOffsets(why))
				r := openReceiver(t, conn, "t/g")
				ctx := ctxOf(t, mustCome)
				var failed error
				for came := 0; came < 6; {
					ds, err := r.Receive(ctx, 6)
					if came += len(ds); err != nil {
						failed = err
					}
					if ctx.Err() != nil {
						t.Fatalf("%d of 6 came", came)
					}
				}
				if !errors.Is(failed, told) {
					t.Errorf("the caller was told %v, want %v", failed, told)
				}
			})
		}
	}
}

// Of a topic that is being made a broker tells no ID, by which a share knows its own.
func TestShareIsNotOpenedWithoutTheTopicsID(t *testing.T) {
	t.Parallel()
	c, _ := cluster(t, 1)
	conn := shareConn(t, c)
	c.ControlKey(int16(kmsg.Metadata), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		asked := kreq.(*kmsg.MetadataRequest).Topics
		if len(asked) != 1 {
			return nil, nil, false
		}
		c.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.MetadataResponse)
		resp.Topics = []kmsg.MetadataResponseTopic{{Topic: asked[0].Topic, ErrorCode: kerr.LeaderNotAvailable.Code}}
		return resp, nil, true
	})
	if _, err := conn.OpenReceiver(ctxOf(t, mustCome), "t/g"); !errors.Is(err, broker.ErrUnavailable) || !errors.Is(err, kerr.LeaderNotAvailable) {
		t.Errorf("open: %v", err)
	}
}

// A share whose topic is made anew before it has a partition says so.
func TestShareOfATopicThatIsMadeAnew(t *testing.T) {
	t.Parallel()
	c, _ := cluster(t, 1)
	inner, _ := driver.Unwrap(shareConn(t, c))
	gone := topicInfo{name: "t", id: [16]byte{1}, leaders: map[int32]int32{0: 0}}
	r, err := inner.(*conn).newShare(ctxOf(t, mustCome), gone, "g", wishes{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close(ctxOf(t, mustCome))
	if err := r.Receive(ctxOf(t, mustCome), 1, new(driver.Batch)); !errors.Is(err, broker.ErrNotFound) {
		t.Errorf("receive: %v", err)
	}
}
