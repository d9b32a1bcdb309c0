package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/onceline/onceline/dedup"
	"github.com/onceline/onceline/dedup/internal/sqltx"
)

var _ dedup.OutboxInspector = (*core)(nil)

// inspectNowText is outboxNowText with the clock as the first parameter.
var inspectNowText = strings.ReplaceAll(outboxNowText, "@clock", "$1")

// OutboxBacklogs implements [dedup.OutboxInspector].
func (c *core) OutboxBacklogs(ctx context.Context) (map[string]dedup.OutboxBacklog, error) {
	backlogs := map[string]dedup.OutboxBacklog{}
	err := c.in(ctx, func(q querier) error {
		clear(backlogs)
		return q.each(ctx, sqltx.CollectBacklogs(backlogs), sqltx.BacklogsQuery(c.texts().outbox.table, inspectNowText), c.clock())
	})
	if err != nil {
		return nil, fmt.Errorf("dedup/postgres: backlogs: %w", err)
	}
	return backlogs, nil
}

// ListOutbox implements [dedup.OutboxInspector].
func (c *core) ListOutbox(ctx context.Context, page dedup.OutboxQuery) ([]dedup.OutboxEntry, error) {
	if err := checkTopic(page.Topic); err != nil {
		return nil, err
	}
	var entries []dedup.OutboxEntry
	err := c.in(ctx, func(q querier) error {
		query, err := sqltx.ListQuery(page, c.texts().outbox.table, "key", "$2", inspectNowText)
		if err != nil {
			return err
		}
		entries = nil
		return q.each(ctx, sqltx.CollectEntries(&entries), query, c.clock(), page.Topic)
	})
	if err != nil {
		return nil, fmt.Errorf("dedup/postgres: list outbox: %w", err)
	}
	return entries, nil
}

// ReadOutboxRow serves [dedup.DB.OutboxMessage]. If there is no such row, it returns a zero row.
func (c *core) ReadOutboxRow(ctx context.Context, topic string, seq int64) (row dedup.OutboxRow, err error) {
	err = c.in(ctx, func(q querier) error {
		return q.each(ctx, sqltx.CollectRow(&row), sqltx.RowQuery(c.texts().outbox.table, "key", "$1", seq), topic)
	})
	return row, err
}

// ReplaceParkedRow serves [dedup.DB.CorrectOutbox]. It reports whether the row was parked.
func (c *core) ReplaceParkedRow(ctx context.Context, topic string, row dedup.OutboxRow) (bool, error) {
	return c.outbox.ReplaceParked(ctx, c.transactShared, topic, row)
}
