package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onceline/onceline/adapters/rabbitmq/internal/config"
	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/driver"
)

// A stream can't delete a message. To remove one, a scan moves the stored offset past it. It
// first appends copies of any earlier messages that are to be kept.

// headerFailedAt is the annotation in which a scan's copy of a message keeps the time at which
// the original was stored. It is not a reserved header, because older releases refuse to
// republish a message with a reserved header that they don't know.
const headerFailedAt = annotationPrefix + "x-onceline-failed-at"

// A scan ends a batch at scanBatch messages or scanBatchBytes bytes.
const scanBatch, scanBatchBytes = 512, 4 << 20

// storedMessage is a message in the log.
type storedMessage struct {
	raw    []byte
	offset uint64
	time   time.Time
}

// decode returns the message, and the time at which it was first stored.
func (s storedMessage) decode() (m broker.Message, failedAt time.Time) {
	d := decoder{Message: &m, failedAt: s.time}
	d.read(slices.Clone(s.raw)) // the caller may keep or change the body
	return m, d.failedAt
}

// streamScan is one pass over the unsettled messages of a subscription.
type streamScan struct {
	broker.DeadLetterScan
	conn     *conn
	stream   string
	lock     *offsetLock // nil without Removes
	copier   *publisher  // nil until a message is copied
	visited  uint64      // the offset after the last visited message
	passed   int         // the number of visited messages after the stored offset; all are kept
	visitErr error
}

// ScanDeadLetters implements driver.ScanningConn.
func (c *conn) ScanDeadLetters(ctx context.Context, e broker.Entity, scan broker.DeadLetterScan) error {
	stream, name, err := splitStream(e.Subscription)
	if err != nil {
		return err
	}
	s := &streamScan{DeadLetterScan: scan, conn: c, stream: stream}
	if err = s.run(ctx, name); err != nil && err != s.visitErr && !errors.Is(err, broker.ErrIncomplete) {
		return broker.Errorf(kindOf(err, broker.ErrUnavailable), err, "scan dead letters of %s", e.Subscription)
	}
	return err
}

func (s *streamScan) run(ctx context.Context, name string) error {
	log, err := s.conn.openLog(ctx, s.stream)
	if err != nil {
		return err
	}
	defer log.link.close(ctx)
	if s.Removes {
		if s.lock, err = s.conn.lockOffset(ctx, s.stream, name); err != nil {
			return err
		}
		defer s.lock.release(ctx)
	}
	defer func() {
		if s.copier != nil {
			_ = s.copier.Close(ctx)
		}
	}()
	span, err := log.unsettled(ctx, name)
	if err != nil {
		return err
	}
	s.visited = span.from
	err = log.readBatches(ctx, span, func(batch []storedMessage) error { return s.handleBatch(ctx, batch) })
	if err == nil && s.visited < span.to {
		return broker.Errorf(broker.ErrIncomplete, nil, "scan dead letters of %s/%s: the broker didn't deliver offsets %d to %d; try again", s.stream, name, s.visited, span.to-1)
	}
	return err
}

// readBatches is like readRange, and passes batches of messages.
func (r *logReader) readBatches(ctx context.Context, span offsetRange, visit func([]storedMessage) error) error {
	var batch []storedMessage
	size := 0
	err := r.readRange(ctx, span, func(ch chunk) error {
		for i, raw := range ch.messages {
			batch, size = append(batch, storedMessage{raw, ch.first + uint64(i), ch.time}), size+len(raw)
			if len(batch) < scanBatch && size < scanBatchBytes {
				continue
			}
			if err := visit(batch); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
		return nil
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return visit(batch)
}

// handleBatch visits a batch and applies its removals.
func (s *streamScan) handleBatch(ctx context.Context, batch []storedMessage) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	messages, remove := make([]broker.DeadLetteredMessage, len(batch)), make([]bool, len(batch))
	for i := range batch {
		m := &messages[i]
		m.Message, m.FailedAt = batch[i].decode()
		m.Topic, m.Route = s.stream, m.Headers.Get(headerRoutingKey)
		m.SourceTopic, _, _ = splitStream(m.Headers.Get(driver.HeaderSource))
	}
	if err := s.Visit(messages, remove); err != nil {
		s.visitErr = fmt.Errorf("scan dead letters of %s: %w", s.stream, err)
	}
	s.visited = batch[len(batch)-1].offset + 1
	n := len(batch) // the messages up to the last removed one
	for n > 0 && !remove[n-1] {
		n--
	}
	if n > 0 {
		work, stop := config.WithGrace(ctx)
		defer stop()
		if err := s.removeMarked(work, batch[:n], remove); err != nil {
			return errors.Join(err, s.visitErr)
		}
	}
	s.passed += len(batch) - n
	return s.visitErr
}

// removeMarked copies the unmarked messages up to the end of batch, and stores the offset
// after them.
func (s *streamScan) removeMarked(ctx context.Context, batch []storedMessage, remove []bool) error {
	if s.passed > 0 { // read them again, so that memory use doesn't grow with their number
		log, err := s.conn.openLog(ctx, s.stream)
		if err != nil {
			return err
		}
		defer log.link.close(ctx)
		err = log.readBatches(ctx, offsetRange{s.lock.next, batch[0].offset}, func(earlier []storedMessage) error {
			s.passed -= len(earlier)
			return s.appendCopies(ctx, earlier)
		})
		if err != nil {
			return err
		}
		if s.passed != 0 {
			return fmt.Errorf("%d earlier messages could not be read again, so nothing after them was removed; try again", s.passed)
		}
	}
	var stay []storedMessage
	for i := range batch {
		if !remove[i] {
			stay = append(stay, batch[i])
		}
	}
	if err := s.appendCopies(ctx, stay); err != nil {
		return err
	}
	return s.lock.store(ctx, batch[len(batch)-1].offset+1)
}

// appendCopies appends copies of messages to the stream, and waits for their confirms.
func (s *streamScan) appendCopies(ctx context.Context, originals []storedMessage) error {
	if len(originals) == 0 {
		return nil
	}
	if s.copier == nil {
		s.copier = s.conn.newPublisher(s.stream, s.lock.link.frameMax, false)
	}
	copies, receipts := make([]broker.Message, len(originals)), make([]broker.Receipt, len(originals))
	for i := range originals {
		m, failedAt := originals[i].decode()
		m.Headers = append(m.Headers, broker.Header{Key: headerFailedAt, Value: driver.FormatTime(failedAt)})
		copies[i] = m
	}
	ctx, cancel := context.WithTimeoutCause(ctx, config.AnswerTimeout, config.ErrNoAnswer)
	defer cancel()
	s.copier.Publish(ctx, copies, receipts)
	for _, r := range receipts {
		if !r.Verdict.OK() {
			return r.Err
		}
	}
	return nil
}
