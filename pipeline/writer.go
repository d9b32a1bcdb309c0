package pipeline

import (
	"context"
	"fmt"
	"sync"

	"github.com/onceline/onceline/broker"
)

// writer publishes output on its own goroutine, so that processing does not wait for
// round trips. While one Publish is in flight, the next batch accumulates. The messages
// of a topic are published in the order in which they were written.
type writer struct {
	work chan job
	quit context.CancelFunc
	life context.Context
	done sync.WaitGroup
	once sync.Once

	mu     sync.Mutex
	failed error // once set, later messages are dropped, because the checkpoint will fail
}

// job is a batch of messages to publish, or a request to report when all earlier jobs are
// published.
type job struct {
	tx      broker.Transaction
	msgs    []Output
	flushed chan<- error
}

// maxPublish is the number of messages at which the writer stops merging batches. maxJobs
// is the number of batches that may be queued.
const (
	maxPublish = 5_000
	maxJobs    = 8
)

func newWriter() *writer {
	w := &writer{work: make(chan job, maxJobs)}
	w.life, w.quit = context.WithCancel(context.Background())
	w.done.Go(w.run)
	return w
}

// write queues messages, and blocks while the queue is full. If an earlier batch failed,
// it returns that error, and the writer can then only be stopped.
func (w *writer) write(ctx context.Context, tx broker.Transaction, msgs []Output) error {
	if err := w.failure(); err != nil {
		return err
	}
	return w.send(ctx, job{tx: tx, msgs: msgs})
}

// flush waits until all queued messages are published.
func (w *writer) flush(ctx context.Context, tx broker.Transaction) error {
	flushed := make(chan error, 1)
	if err := w.send(ctx, job{tx: tx, flushed: flushed}); err != nil {
		return err
	}
	select {
	case err := <-flushed:
		return err
	case <-w.life.Done():
		return errStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

var errStopped = broker.Errorf(broker.ErrClosed, nil, "write to the sink")

func (w *writer) send(ctx context.Context, j job) error {
	select {
	case w.work <- j:
		return nil
	case <-w.life.Done():
		return errStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// stop cancels any Publish in flight, and waits for the goroutine to end.
func (w *writer) stop() {
	w.once.Do(w.quit)
	w.done.Wait()
}

func (w *writer) run() {
	for {
		select {
		case j := <-w.work:
			w.handle(j)
		case <-w.life.Done():
			return
		}
	}
}

// handle publishes a job together with the jobs queued after it, up to the next flush.
func (w *writer) handle(j job) {
	msgs := j.msgs
	for j.flushed == nil && len(msgs) < maxPublish {
		select {
		case next := <-w.work:
			j.flushed = next.flushed
			msgs = append(msgs, next.msgs...)
			continue
		default:
		}
		break
	}
	err := w.failure()
	if err == nil {
		if err = publish(w.life, j.tx, msgs); err != nil {
			w.mu.Lock()
			w.failed = err
			w.mu.Unlock()
		}
	}
	if j.flushed != nil {
		j.flushed <- err
	}
}

func (w *writer) failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed
}

// publish publishes msgs with one Publish call per topic.
func publish(ctx context.Context, tx broker.Transaction, msgs []Output) error {
	var topics []string
	byTopic := map[string][]broker.Message{}
	for i := range msgs {
		topic := msgs[i].Topic
		if _, ok := byTopic[topic]; !ok {
			topics = append(topics, topic)
		}
		byTopic[topic] = append(byTopic[topic], msgs[i].Message)
	}
	for _, topic := range topics {
		all := byTopic[topic]
		receipts, err := tx.Publish(ctx, topic, all...)
		if err != nil {
			for i, r := range receipts {
				if !r.Verdict.OK() {
					return fmt.Errorf("message %q to %s: %v: %w", all[i].ID, topic, r.Verdict, err)
				}
			}
			return fmt.Errorf("%s: %w", topic, err)
		}
	}
	return nil
}
