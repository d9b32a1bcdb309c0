package stream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	at "github.com/onceline/onceline/adapters/internal/adaptertest"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/adapters/rabbitmq/internal/rabbittest"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/localstack/servers"
)

// TestStreamMeasured answers what was known of streams by runs without a test.
func TestStreamMeasured(t *testing.T) {
	m := measured{rabbittest.Shared(t)}
	for _, f := range []struct {
		fact string
		ask  func(*testing.T, measured)
	}{
		{"RMS-F-02", lowerIsDropped}, {"RMS-F-03", duplicateLooksStored}, {"RMS-F-06", oldNamesAreForgotten},
		{"RMS-F-780", offsetOutlivesItsMessage}, {"RMS-F-05", namesOutliveRestart},
	} {
		t.Run(f.fact, func(t *testing.T) { f.ask(t, m) })
	}
}

// rawStream is a link without the adapter's publishers and receivers.
type rawStream struct {
	*testing.T
	*link
	name     string
	ids      chan uint64 // confirmed
	refused  chan responseCode
	messages chan streamAt
}

type streamAt struct {
	offset uint64
	id     string
}

// openStream makes a stream and a link to it.
func (m measured) openStream(t *testing.T, args ...string) *rawStream {
	t.Helper()
	name := fmt.Sprintf("measured-%d", streamNames.Add(1))
	s := m.linkAt(t, 0, name)
	if _, err := s.call(t.Context(), cmdCreate, func(b []byte) []byte { return putProps(putStr(b, name), args...) }); err != nil {
		t.Fatal(err)
	}
	return s
}

// linkAt opens a link to a node, for a stream.
func (m measured) linkAt(t *testing.T, node int, name string) *rawStream {
	t.Helper()
	set := config.Defaults()
	set.VHost, set.Static = "/", config.Login{User: "guest", Password: "guest"}
	host, port, err := net.SplitHostPort(m.Node(node))
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	s := &rawStream{T: t, name: name, ids: make(chan uint64, 1000), refused: make(chan responseCode, 1000), messages: make(chan streamAt, 1000)}
	if s.link, err = linkTo(t.Context(), &set, config.Address{Host: host, Port: n}, s); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.link.close(context.Background()) })
	return s
}

func (s *rawStream) handleFrame(_ *link, key uint16, body []byte) error {
	c := cursor{b: body}
	switch key {
	case cmdPublishConfirm:
		c.u8()
		for n := c.u32(); n > 0; n-- {
			s.ids <- c.u64()
		}
	case cmdPublishError:
		c.u8()
		for n := c.u32(); n > 0; n-- {
			c.u64()
			s.refused <- responseCode(c.u16())
		}
	case cmdDeliver:
		// Subscription, and a chunk of osiris: magic and version, type, entries,
		// records, timestamp, epoch, first offset, CRC, length, trailer, reserved.
		c.take(1)
		h := c.take(48)
		if c.bad || h[1] != 0 {
			return nil // no chunk of messages
		}
		first := binary.BigEndian.Uint64(h[24:])
		for i := range binary.BigEndian.Uint32(h[4:]) {
			var m broker.Message
			readMessage(&m, c.take(int(c.u32())))
			s.messages <- streamAt{first + uint64(i), m.ID}
		}
	}
	return nil
}

// as declares the link's publisher anew, under a name. A stream is not available
// for a moment after its node's start.
func (s *rawStream) as(ref string) {
	s.Helper()
	const deletePublisher = 6
	_, _ = s.call(s.Context(), deletePublisher, func(b []byte) []byte { return append(b, 0) }) // there may be none
	at.Eventually(s, "a publisher", func() bool {
		err := s.declare(ref)
		if err != nil && !errors.Is(err, codeUnavailable) {
			s.Fatal(err)
		}
		return err == nil
	})
}

func (s *rawStream) declare(ref string) error {
	_, err := s.call(s.Context(), cmdDeclarePublisher, func(b []byte) []byte {
		return putStr(putStr(append(b, 0), ref), s.name)
	})
	return err
}

// publish sends messages that are named by their publishing IDs, and returns what
// is confirmed.
func (s *rawStream) publish(body []byte, ids ...uint64) (confirmed []uint64) {
	s.Helper()
	for _, id := range ids {
		s.offer(body, id)
		confirmed = append(confirmed, next(s.T, s.ids))
	}
	return confirmed
}

// offer sends a message and doesn't wait for its confirm.
func (s *rawStream) offer(body []byte, id uint64) {
	s.Helper()
	m := putMessage(nil, &broker.Message{ID: strconv.FormatUint(id, 10), Body: body})
	if err := s.send(s.Context(), putFrame(nil, cmdPublish, func(b []byte) []byte {
		b = put64(put32(append(b, 0), 1), id)
		return append(put32(b, uint32(len(m))), m...)
	})); err != nil {
		s.Fatal(err)
	}
}

// next is what comes next on a channel.
func next[V any](t *testing.T, c <-chan V) (v V) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(10 * time.Second):
		t.Fatal("nothing came in 10 s")
	}
	return v
}

// sequence is the last publishing ID of a name.
func (s *rawStream) sequence(ref string) uint64 {
	s.Helper()
	c, err := s.call(s.Context(), cmdQuerySequence, func(b []byte) []byte { return putStr(putStr(b, ref), s.name) })
	if err != nil {
		s.Fatal(err)
	}
	return c.u64()
}

// read reads so many messages from the stream's beginning.
func (s *rawStream) read(n int) (all []streamAt) {
	s.Helper()
	if _, err := s.call(s.Context(), cmdSubscribe, func(b []byte) []byte {
		return put16(putSpec(putStr(append(b, subscriptionID), s.name), 0), 1000)
	}); err != nil {
		s.Fatal(err)
	}
	for range n {
		all = append(all, next(s.T, s.messages))
	}
	return all
}

func idsAt(all []streamAt) (ids []string) {
	for _, m := range all {
		ids = append(ids, m.id)
	}
	return ids
}

// lowerIsDropped: an ID below the highest is confirmed, and not stored.
func lowerIsDropped(t *testing.T, m measured) {
	s := m.openStream(t)
	s.as("p")
	if got := s.publish(nil, 10, 5, 11); !slices.Equal(got, []uint64{10, 5, 11}) {
		t.Errorf("confirmed %v", got)
	}
	if got := idsAt(s.read(2)); !slices.Equal(got, []string{"10", "11"}) {
		t.Errorf("stored %v", got)
	}
}

// duplicateLooksStored: a duplicate is confirmed as a new message is, and a name
// that the stream doesn't know has the sequence 0 (RMS-F-07).
func duplicateLooksStored(t *testing.T, m measured) {
	s := m.openStream(t)
	s.as("p")
	if got := s.publish(nil, 1, 2, 2, 3); !slices.Equal(got, []uint64{1, 2, 2, 3}) || len(s.refused) > 0 {
		t.Errorf("confirmed %v, %d errors", got, len(s.refused))
	}
	if got := idsAt(s.read(3)); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("stored %v", got)
	}
	if known, unknown := s.sequence("p"), s.sequence("nobody"); known != 3 || unknown != 0 {
		t.Errorf("the sequences are %d and, of an unknown name, %d", known, unknown)
	}
}

// oldNamesAreForgotten: when a segment is full the newest 255 names are kept; the
// sequence of the others is 0 again (RMS-F-07), and an ID of theirs is stored a
// second time. What is kept takes an offset of its own (RMS-F-08).
func oldNamesAreForgotten(t *testing.T, m measured) {
	const names, kept = 300, 255
	s := m.openStream(t, "stream-max-segment-size-bytes", "100000")
	ref := func(i int) string { return fmt.Sprintf("p%03d", i) }
	for i := range names {
		s.as(ref(i))
		s.publish(nil, 7)
	}
	for i := range names {
		if got := s.sequence(ref(i)); got != 7 {
			t.Fatalf("before the roll %s is at %d", ref(i), got)
		}
	}
	s.as("filler")
	const fillers = 4
	s.publish(make([]byte, 60_000), 1, 2, 3, fillers)
	var lost []int
	for i := range names {
		if s.sequence(ref(i)) == 0 {
			lost = append(lost, i)
		}
	}
	// The filler has a place too.
	if want := names + 1 - kept; len(lost) != want || lost[0] != 0 || lost[want-1] != want-1 {
		t.Errorf("%d names are forgotten, want the %d oldest: %v", len(lost), want, lost)
	}
	s.as(ref(0))
	s.publish(nil, 7)
	all := s.read(names + fillers + 1)
	if last := all[len(all)-1]; last.id != "7" {
		t.Errorf("the last message is %q", last.id)
	}
	gaps := all[len(all)-1].offset - uint64(len(all)-1)
	if gaps == 0 {
		t.Error("the offsets have no gap")
	}
	t.Logf("%d of %d names forgotten; %d offsets are no messages", len(lost), names+1, gaps)
}

// offsetOutlivesItsMessage checks that a stored offset survives the deletion of its segment, and
// that a later segment drops it.
func offsetOutlivesItsMessage(t *testing.T, m measured) {
	s := m.openStream(t, "stream-max-segment-size-bytes", "1000", "max-length-bytes", "1000")
	s.as("p")
	s.publish(nil, 1)
	if _, err := s.offset(0); err != nil {
		t.Fatal(err)
	}

	fullSegment := make([]byte, 1000)
	s.publish(fullSegment, 2)
	s.publish(nil, 3)
	at.Eventually(t, "the deletion of the first segment", func() bool {
		return m.linkAt(t, 0, s.name).read(1)[0].id == "3"
	})
	if got, err := s.offset(); got != 0 || err != nil {
		t.Fatalf("after the deletion, the stored offset is %d, %v; want 0", got, err)
	}

	id := uint64(3)
	at.Eventually(t, "a segment that drops the stored offset", func() bool {
		id++
		s.publish(fullSegment, id)
		_, err := s.offset()
		return errors.Is(err, codeNoOffset)
	})
}

// namesOutliveRestart: publishing IDs and stored offsets are there after a restart.
func namesOutliveRestart(t *testing.T, m measured) {
	s := m.openStream(t)
	for i := range 30 {
		s.as(fmt.Sprintf("p%d", i))
		s.publish(nil, 7)
	}
	if err := s.send(t.Context(), putFrame(nil, cmdStoreOffset, func(b []byte) []byte {
		return put64(putStr(putStr(b, "reader"), s.name), 5)
	})); err != nil {
		t.Fatal(err)
	}
	offset := func(s *rawStream) uint64 {
		c, err := s.call(t.Context(), cmdQueryOffset, func(b []byte) []byte { return putStr(putStr(b, "reader"), s.name) })
		if err != nil {
			return 0 // none yet
		}
		return c.u64()
	}
	at.Eventually(t, "the stored offset", func() bool { return offset(s) == 5 })
	if err := m.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	var again *rawStream
	at.Eventually(t, "the stream", func() bool { // until then 4.2 ends the connection of who asks
		again = m.linkAt(t, 0, s.name)
		return again.declare("p0") == nil
	})
	for i := range 30 {
		if got := again.sequence(fmt.Sprintf("p%d", i)); got != 7 {
			t.Errorf("p%d is at %d", i, got)
		}
	}
	if got := offset(again); got != 5 {
		t.Errorf("the offset is %d", got)
	}
}

// duplicateWaits: as long as the replicas don't have a message, neither it nor its
// duplicate is confirmed; then both are, and it is stored once.
func duplicateWaits(t *testing.T, m measured) {
	s := m.openStream(t)
	s.as("p")
	s.publish(nil, 1)
	goOn := m.stallReplicas(t)
	for range 2 {
		s.offer(nil, 2)
	}
	select {
	case id := <-s.ids:
		t.Errorf("%d is confirmed by one node of three", id)
	case <-time.After(time.Second):
	}
	goOn()
	for range 2 {
		if id := next(t, s.ids); id != 2 {
			t.Errorf("confirmed %d", id)
		}
	}
	s.publish(nil, 3)
	if got := idsAt(s.read(3)); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("stored %v", got)
	}
}

// stallReplicas makes all nodes but the first stand still, until goOn or the test's end.
func (m measured) stallReplicas(t *testing.T) (goOn func()) {
	t.Helper()
	each := func(do func(int) error) {
		if err := errors.Join(do(1), do(2)); err != nil {
			t.Error(err)
		}
	}
	goOn = sync.OnceFunc(func() { each(m.ResumeNode) })
	t.Cleanup(goOn)
	each(m.PauseNode)
	return goOn
}

// measured is a real RabbitMQ behind a fault proxy.
type measured struct{ rabbittest.Real }

// TestMeasuredCluster checks what one node can't show.
func TestMeasuredCluster(t *testing.T) {
	m := measured{rabbittest.Start(t, servers.RabbitMQNodes(3))}
	t.Run("RMS-F-18", func(t *testing.T) { duplicateWaits(t, m) })
}
