package dedup

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"weak"

	"github.com/onceline/onceline/broker"
)

// topicWatch detects a consumer name that receives from two topics. A marker doesn't include the
// topic, so a message is dropped if a message of the other topic had the same ID.
type topicWatch struct {
	// store identifies the store, if that is a pointer, without keeping it in memory. Several inboxes
	// may share a store and a name.
	store    weak.Pointer[byte]
	guard    string // "inbox", "lease" or "calls", whose records are separate
	consumer string
}

// firstTopics has the first topic of each consumer name, or "" after the warning.
var firstTopics = struct {
	sync.Mutex
	of map[topicWatch]string
}{of: map[topicWatch]string{}}

// maxWatchedNames limits the size of firstTopics. The map starts over when it is full.
const maxWatchedNames = 10_000

// watchTopics returns the topicWatch of a consumer name in a store.
func watchTopics(store any, guard, consumer string) topicWatch {
	w := topicWatch{guard: guard, consumer: consumer}
	if v := reflect.ValueOf(store); v.Kind() == reflect.Pointer {
		w.store = weak.Make((*byte)(v.UnsafePointer()))
	}
	return w
}

// check returns a warning if d's topic is the second one of its consumer name, and otherwise "".
// It ignores dead letters, which are the messages of another topic, and keys that include the topic.
func (w topicWatch) check(d *broker.Delivery, k Key) string {
	if d.Topic == "" || k.ID != d.ID && strings.Contains(k.ID, d.Topic) || d.Headers.Get(broker.ReservedPrefix+"dead-letter-source") != "" {
		return ""
	}
	w.consumer = cmp.Or(k.Consumer, w.consumer)
	firstTopics.Lock()
	defer firstTopics.Unlock()
	first, known := firstTopics.of[w]
	if !known {
		if len(firstTopics.of) >= maxWatchedNames {
			clear(firstTopics.of)
		}
		firstTopics.of[w] = d.Topic
	}
	if first == "" || first == d.Topic {
		return ""
	}
	firstTopics.of[w] = ""
	return fmt.Sprintf("dedup: the consumer name %q receives from the topics %q and %q, so a message is dropped as a duplicate if the other topic had its ID; "+
		"use one name for each topic, or pass WithoutIDCheck if IDs are unique across topics", w.consumer, first, d.Topic)
}
