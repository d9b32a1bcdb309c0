package dedup

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/onceline/onceline/broker"
)

// Dialect is the SQL dialect of a database.
type Dialect uint8

// The supported SQL dialects.
const (
	PostgreSQL Dialect = iota + 1
	SQLite
	MySQL // and MariaDB
)

func (d Dialect) String() string {
	names := [...]string{"none", "PostgreSQL", "SQLite", "MySQL"}
	if int(d) < len(names) {
		return names[d]
	}
	return fmt.Sprintf("Dialect(%d)", uint8(d))
}

// VersionedTable describes a table in which each row has the latest state of one object, and
// the version of that state.
type VersionedTable struct {
	// Name is the table's name, or SCHEMA.TABLE.
	Name string
	// Key lists the columns of a unique key. On MySQL it must be the table's only unique key.
	Key []string
	// Version is an integer column that isn't NULL.
	Version string
	// Columns lists the other columns to write.
	Columns []string
}

// Versioned writes an object's state only if its version is newer than the stored one. The
// producer must increase the version with each change; use a counter per object, not a clock.
// Duplicates and outdated messages then have no effect, so neither markers nor ordered delivery
// are needed. Each message must carry the whole state, not an increment.
//
// To delete an object, keep its row as a tombstone, with the version of the deletion and a
// column that marks it as deleted. Without the row, an older message would recreate the object.
//
// It is safe for concurrent use.
type Versioned struct {
	query        string
	keys, values int
}

// NewVersioned returns a Versioned for a table. The error is [broker.ErrInvalid] if the name,
// key or version is missing, if a column occurs twice, or if the dialect is unknown.
func NewVersioned(d Dialect, t VersionedTable) (*Versioned, error) {
	all := slices.Concat(t.Key, []string{t.Version}, t.Columns)
	sorted := slices.Sorted(slices.Values(all))
	switch {
	case d < PostgreSQL || d > MySQL:
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: versioned writes don't support the SQL dialect %v; use PostgreSQL, SQLite or MySQL", d)
	case t.Name == "" || len(t.Key) == 0 || slices.Contains(all, ""):
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: versioned table %q needs a name, a key and a name for each column", t.Name)
	case len(slices.Compact(sorted)) < len(all):
		return nil, broker.Errorf(broker.ErrInvalid, nil, "dedup: versioned table %q lists a column twice", t.Name)
	}
	quote := func(name string) string {
		if d == MySQL {
			return "`" + strings.ReplaceAll(name, "`", "``") + "`"
		}
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	parts := strings.Split(t.Name, ".")
	for i := range parts {
		parts[i] = quote(parts[i])
	}
	var names, places, sets []string
	for i, column := range all {
		names = append(names, quote(column))
		places = append(places, "?")
		if d == PostgreSQL {
			places[i] = fmt.Sprintf("$%d", i+1)
		}
	}
	version := quote(t.Version)
	query := fmt.Sprintf("INSERT INTO %s AS old_row (%s) VALUES (%s) ON CONFLICT (%s) DO UPDATE SET ",
		strings.Join(parts, "."), strings.Join(names, ", "), strings.Join(places, ", "), strings.Join(names[:len(t.Key)], ", "))
	if d == MySQL {
		// MySQL's upsert has no WHERE clause and evaluates the assignments in order, so the
		// version is assigned last.
		query = fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s) ON DUPLICATE KEY UPDATE ",
			strings.Join(parts, "."), strings.Join(names, ", "), strings.Join(places, ", "))
		for _, column := range names[len(t.Key)+1:] {
			sets = append(sets, fmt.Sprintf("%s = IF(VALUES(%s) > %s, VALUES(%s), %s)", column, version, version, column, column))
		}
		query += strings.Join(append(sets, fmt.Sprintf("%s = GREATEST(%s, VALUES(%s))", version, version, version)), ", ")
	} else {
		for _, column := range names[len(t.Key):] {
			sets = append(sets, fmt.Sprintf("%s = excluded.%s", column, column))
		}
		query += fmt.Sprintf("%s WHERE old_row.%s < excluded.%s", strings.Join(sets, ", "), version, version)
	}
	return &Versioned{query, len(t.Key), len(t.Columns)}, nil
}

// Query returns the SQL statement that Write runs. Its parameters are the key, the version and
// the other columns, in the order in which the [VersionedTable] lists them.
func (v *Versioned) Query() string { return v.query }

// Exec runs a statement and returns the number of changed rows. [ExecSQL] provides one for
// database/sql. For pgx, use:
//
//	func(ctx context.Context, query string, args ...any) (int64, error) {
//		tag, err := tx.Exec(ctx, query, args...)
//		return tag.RowsAffected(), err
//	}
type Exec func(ctx context.Context, query string, args ...any) (int64, error)

// ExecSQL returns an [Exec] for a *sql.DB, *sql.Conn or *sql.Tx. Don't set the MySQL driver's
// clientFoundRows, which counts unchanged rows too.
func ExecSQL(on interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}) Exec {
	return func(ctx context.Context, query string, args ...any) (int64, error) {
		result, err := on.ExecContext(ctx, query, args...)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}
}

// Write inserts a state, or replaces an older one. The outcome is [Applied], or [Duplicate] if
// the row already has this version or a newer one. In both cases the message may be acked, once
// any transaction around exec has committed. With an error the outcome is [Unknown], and a
// retry is always safe.
//
// key and values correspond to the table's Key and Columns, in order. If their lengths differ
// from those, the error is [broker.ErrInvalid].
func (v *Versioned) Write(ctx context.Context, exec Exec, version int64, key []any, values ...any) (Outcome, error) {
	if len(key) != v.keys || len(values) != v.values {
		return Unknown, broker.Errorf(broker.ErrInvalid, nil, "dedup: versioned write has %d key parts and %d values, but the table needs %d and %d", len(key), len(values), v.keys, v.values)
	}
	args := make([]any, 0, len(key)+1+len(values))
	args = append(append(append(args, key...), version), values...)
	switch n, err := exec(ctx, v.query, args...); {
	case err != nil:
		return Unknown, fmt.Errorf("dedup: versioned write: %w", err)
	case n > 0:
		return Applied, nil
	}
	return Duplicate, nil
}
