package onceline

import (
	"database/sql"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/dedup"
)

// transaction is the service's record of a transaction of [Service.InTx], which includes those of handlers.
type transaction struct {
	began                     time.Time
	topics                    sync.Map // maps the name of each topic that it has published to, to *addedEvents
	isCommitted, isRolledBack atomic.Bool
	// hasFailedHandler is set if a part of the transaction may have been rolled back.
	hasFailedHandler atomic.Bool
}

// addedEvents describes the events that a transaction has published to one topic.
type addedEvents struct {
	count, bytes atomic.Int64
	endLease     func(committed bool) (isTaken bool) // nil unless the commit may lease the events
}

// add records messages that are being added to the outbox.
func (t *transaction) add(topic string, messages []broker.Message) {
	found, _ := t.topics.LoadOrStore(topic, new(addedEvents))
	added := found.(*addedEvents)
	added.count.Add(int64(len(messages)))
	for i := range messages {
		added.bytes.Add(int64(len(messages[i].Body)))
	}
}

// end records the result of the transaction.
func (t *transaction) end(err error) {
	t.isCommitted.Store(err == nil)
	t.isRolledBack.Store(err != nil && !errors.Is(err, dedup.ErrCommitUnknown))
}

// transactionOf returns nil if tx is not an open transaction of InTx.
func (s *Service) transactionOf(tx *sql.Tx) *transaction {
	found, _ := s.transactions.Load(tx)
	t, _ := found.(*transaction)
	return t
}

// offerEvents lets the relays lease the events of tx with its commit. It follows the last statement.
func (s *Service) offerEvents(t *transaction, tx *sql.Tx) {
	if s.database.LeaseAtCommit == nil {
		return
	}
	for name, found := range t.topics.Range {
		added := found.(*addedEvents)
		added.endLease = s.database.LeaseAtCommit(tx, name.(string), int(added.count.Load()), int(added.bytes.Load()), t.began)
	}
}

// sendEvents passes the result of a transaction that has ended to the relays of its topics.
func (s *Service) sendEvents(t *transaction) {
	committed := t.isCommitted.Load()
	for name, found := range t.topics.Range {
		end := found.(*addedEvents).endLease
		isTaken := end != nil && end(committed)
		if committed && !isTaken {
			s.runner.Wake(name.(string))
		}
	}
}
