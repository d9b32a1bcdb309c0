package failed

import "github.com/onceline/onceline/internal/sqlstore"

// Store returns the extension of the table's store.
func (t *Table) Store() sqlstore.Extension { return t.store.Extension }
