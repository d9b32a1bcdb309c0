package audit

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onceline/onceline/internal/input"
)

// errBad makes database/sql close a connection instead of returning it to the
// pool.
var errBad = driver.ErrBadConn

// Table names a table or view, and the columns that the audit reads. The table has one row for
// each effect, for each sent message, or for each attempt to send a message. Name may be
// SCHEMA.TABLE. Names in a database are case-sensitive.
type Table struct {
	In   *Database
	Name string
	// Key is the column or columns of the business key. Rows with a NULL in the key are
	// skipped; see [Plan.AllowSkipped].
	Key []string
	// Time is the column with the time that the producer gave the message, which is
	// the same on every copy. In a table with a row per attempt, it is the time of
	// the attempt.
	Time string
	// Applied is the column with the time at which the effect was applied.
	Applied string
	// Last and Attempts apply to a table with a row per message. Last is the column
	// with the time of the last attempt, and Attempts is the column with the number
	// of attempts.
	Last, Attempts string
	// Producer is the column that identifies the sender. Seq is the column with the
	// sequence number that the sender gave the message.
	Producer, Seq string
	// TimeUnit is the unit of numeric times: "s", "ms", "us" or "ns" since 1970, or, in
	// a file, "excel" for a spreadsheet's day numbers. If it is "", the size of the
	// numbers decides, and [Report.Notes] names the unit.
	TimeUnit string

	loaded *loaded // set by Load
}

// columns returns each named column once.
func (t *Table) columns() []string {
	var names []string
	for _, c := range append([]string{t.Time, t.Applied, t.Last, t.Attempts, t.Producer, t.Seq}, t.Key...) {
		if c != "" && !slices.Contains(names, c) {
			names = append(names, c)
		}
	}
	return names
}

// tableReader reads a table in a read-only transaction, and knows the types of
// its columns.
type tableReader struct {
	*Table
	*session
	types map[string]string
	units map[string]int64 // units per second, for each numeric time column
	notes []string         // how the table was interpreted
}

// ErrTable is returned for a table or column that is missing or has the wrong type.
var ErrTable = errors.New("audit: cannot read a table")

// open begins a read-only transaction and reads the types of the table's
// columns. The caller must call end on the result.
func (t *Table) open(ctx context.Context) (*tableReader, error) {
	s, err := t.In.begin(ctx)
	if err != nil {
		return nil, err
	}
	o := &tableReader{Table: t, session: s, types: map[string]string{}, units: map[string]int64{}}
	if err := o.inspectColumns(ctx); err != nil {
		return nil, errors.Join(err, s.end())
	}
	return o, nil
}

// inspectColumns checks that the named columns exist, and records their types and time units.
func (o *tableReader) inspectColumns(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, o.d.timeout())
	defer cancel()
	if o.loaded != nil {
		o.notes = o.loaded.notes
	}
	names := o.columns()
	var cols []string
	for _, c := range names {
		cols = append(cols, o.quote(c))
	}
	if len(names) == 0 {
		return fmt.Errorf("%w: %s: no column is named", ErrTable, o.Name)
	}
	rows, err := o.tx.QueryContext(ctx, fmt.Sprintf("SELECT %s FROM %s WHERE 1 = 0", strings.Join(cols, ", "), o.table()))
	if err != nil {
		return fmt.Errorf("%w: %s in %s: %w", ErrTable, o.Name, o.d.Name, err)
	}
	defer rows.Close()
	types, err := rows.ColumnTypes()
	if err != nil {
		return fmt.Errorf("%w: %s in %s: %w", ErrTable, o.Name, o.d.Name, err)
	}
	for i, t := range types {
		o.types[names[i]] = strings.ToUpper(t.DatabaseTypeName())
	}
	if err := errors.Join(rows.Err(), rows.Close()); err != nil {
		return fmt.Errorf("%w: %s in %s: %w", ErrTable, o.Name, o.d.Name, err)
	}
	if o.d.Dialect == SQLite {
		if err := o.checkSQLiteColumns(ctx, names); err != nil {
			return err
		}
	}
	for _, c := range []string{o.Time, o.Applied, o.Last} {
		if c == "" {
			continue
		}
		if err := o.unit(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// checkSQLiteColumns returns an error for a column that is missing in SQLite, which would treat
// its quoted name as a string literal.
func (o *tableReader) checkSQLiteColumns(ctx context.Context, names []string) error {
	there := map[string]bool{}
	err := o.query(ctx, "SELECT lower(name) FROM pragma_table_xinfo('"+strings.ReplaceAll(o.Name, "'", "''")+"')", func(scan func(...any) error) error {
		var name string
		err := scan(&name)
		there[name] = true
		return err
	})
	if err != nil {
		return err
	}
	for _, n := range names {
		if len(there) > 0 && !there[strings.ToLower(n)] {
			return fmt.Errorf("%w: %s in %s has no column %q", ErrTable, o.Name, o.d.Name, n)
		}
	}
	return nil
}

// isNumeric reports whether a column has a numeric type. In SQLite, types belong to values rather
// than columns.
func (o *tableReader) isNumeric(col string) bool {
	t := o.types[col]
	for _, n := range []string{"INT", "NUMERIC", "DECIMAL", "FLOAT", "DOUBLE", "REAL"} {
		if strings.Contains(t, n) {
			return true
		}
	}
	return false
}

// unit finds the unit of a numeric time column. It chooses the unit that fits the
// majority of the values, so that a placeholder such as the year 9999 does not
// change how the others are read.
func (o *tableReader) unit(ctx context.Context, col string) error {
	if o.loaded != nil {
		o.units[col] = 1e6
		return nil
	}
	o.units[col] = max(input.PerSecond[o.TimeUnit], 1)
	what := o.quote(col)
	switch {
	case o.d.Dialect == SQLite:
		what = fmt.Sprintf("CASE WHEN typeof(%[1]s) IN ('integer', 'real') THEN %[1]s END", what)
	case !o.isNumeric(col):
		if t := o.types[col]; !strings.HasPrefix(t, "TIMESTAMP") && t != "DATE" && t != "DATETIME" {
			return fmt.Errorf("%w: %s in %s: the column %q is of type %s, which is neither a time nor a number", ErrTable, o.Name, o.d.Name, col, t)
		}
		return nil
	}
	if o.TimeUnit != "" {
		return nil
	}
	var from [5]int64 // how many values reach each unit's range, as in input.UnitOf
	err := o.one(ctx, fmt.Sprintf("SELECT %s, %s, %s, %s FROM %s", countIf(what+" > 0"), countIf(what+" >= 1e11"), countIf(what+" >= 1e14"), countIf(what+" >= 1e17"), o.table()),
		&from[0], &from[1], &from[2], &from[3])
	if err != nil || from[0] == 0 {
		return err
	}
	var unit string
	var most int64
	for i, u := range []string{"s", "ms", "us", "ns"} {
		if n := from[i] - from[i+1]; n > most {
			unit, most = u, n
		}
	}
	o.units[col] = input.PerSecond[unit]
	o.notes = append(o.notes, fmt.Sprintf("column %q: %s", col, input.UnitGuess(unit)))
	if most < from[0] {
		o.notes = append(o.notes, fmt.Sprintf("column %q: %s a size that suggests another unit", col, has(from[0]-most, "number")))
	}
	return nil
}

func (s *session) quote(name string) string {
	q := `"`
	if s.d.Dialect == MySQL {
		q = "`"
	}
	return q + strings.ReplaceAll(name, q, q+q) + q
}

func (o *tableReader) table() string {
	parts := strings.Split(o.Name, ".")
	for i, p := range parts {
		parts[i] = o.quote(p)
	}
	return strings.Join(parts, ".")
}

// key returns the SQL for the key as bytes. Bytes compare the same way in every database,
// whereas a collation may treat "a" and "A" as equal.
func (o *tableReader) key() string {
	parts := make([]string, len(o.Key))
	for i, c := range o.Key {
		parts[i] = o.bytes(c)
	}
	switch {
	case len(parts) == 1:
		return parts[0]
	case o.d.Dialect == MySQL:
		return "concat(" + strings.Join(parts, ", x'1f', ") + ")"
	case o.d.Dialect == Postgres:
		return "(" + strings.Join(parts, ` || '\x1f'::bytea || `) + ")"
	}
	for i, p := range parts {
		parts[i] = "CAST(" + p + " AS TEXT)"
	}
	return "CAST(" + strings.Join(parts, " || char(31) || ") + " AS BLOB)"
}

func (o *tableReader) bytes(col string) string {
	q, t := o.quote(col), o.types[col]
	switch o.d.Dialect {
	case Postgres:
		if t == "BYTEA" {
			return q
		}
		return "convert_to(" + q + "::text, 'UTF8')"
	case MySQL:
		if strings.Contains(t, "BINARY") || strings.Contains(t, "BLOB") {
			return "CAST(" + q + " AS BINARY)"
		}
		return "CAST(CONVERT(" + q + " USING utf8mb4) AS BINARY)"
	}
	return "CAST(" + q + " AS BLOB)"
}

// keyed returns the SQL condition that none of a row's key columns is NULL.
func (o *tableReader) keyed() string {
	parts := make([]string, len(o.Key))
	for i, c := range o.Key {
		parts[i] = o.quote(c) + " IS NOT NULL"
	}
	return "(" + strings.Join(parts, " AND ") + ")"
}

// producer returns the SQL for the sender. It is a constant if the table has no such column.
func (o *tableReader) producer() string {
	if o.Producer == "" {
		return map[Dialect]string{Postgres: `''::bytea`, MySQL: `CAST('' AS BINARY)`, SQLite: `x''`}[o.d.Dialect]
	}
	b := o.bytes(o.Producer)
	return map[Dialect]string{Postgres: "coalesce(" + b + ", ''::bytea)", MySQL: "coalesce(" + b + ", '')", SQLite: "coalesce(" + b + ", x'')"}[o.d.Dialect]
}

// micros returns the SQL for a time in microseconds since 1970, which is NULL if the value
// isn't a time.
func (o *tableReader) micros(col string) string {
	q := o.quote(col)
	num := fmt.Sprintf("floor(%s * 1.0 * %d)", q, int64(1e6)/min(o.units[col], 1e6))
	if u := o.units[col]; u > 1e6 {
		num = fmt.Sprintf("floor(%s / %d)", q, u/1e6)
	}
	switch o.d.Dialect {
	case Postgres:
		if o.isNumeric(col) {
			return "CAST(" + num + " AS bigint)"
		}
		return "CAST(extract(epoch FROM " + q + ") * 1000000 AS bigint)"
	case MySQL:
		if o.isNumeric(col) {
			return "CAST(" + num + " AS SIGNED)"
		}
		return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', " + q + ")"
	}
	// The driver modernc.org/sqlite stores a time.Time in Go's default format.
	// SQLite can't parse its suffix " +0000 UTC", so the expression replaces that
	// with "Z".
	num = strings.Replace(num, "floor", "", 1)
	return fmt.Sprintf("CASE typeof(%[1]s) WHEN 'integer' THEN CAST(%[2]s AS INTEGER) WHEN 'real' THEN CAST(%[2]s AS INTEGER) WHEN 'text' THEN CAST(round(unixepoch(replace(%[1]s, ' +0000 UTC', 'Z'), 'subsec') * 1000000) AS INTEGER) END", q, num)
}

// since returns the SQL condition that a time isn't before at, in a form that can use an index.
func (o *tableReader) since(col string, at time.Time) string {
	q := o.quote(col)
	switch {
	case at.IsZero() || col == "":
		return "1 = 1"
	case o.d.Dialect == SQLite:
		return fmt.Sprintf("%s >= %d", o.micros(col), at.UnixMicro())
	case o.isNumeric(col):
		return fmt.Sprintf("%s >= %d", q, scaled(at, o.units[col]))
	}
	return fmt.Sprintf("%s >= '%s%s'", q, at.UTC().Format("2006-01-02 15:04:05.000000"), map[Dialect]string{Postgres: "+00"}[o.d.Dialect])
}

func scaled(at time.Time, unit int64) int64 {
	switch unit {
	case 1e9:
		return at.UnixNano()
	case 1e6:
		return at.UnixMicro()
	case 1e3:
		return at.UnixMilli()
	}
	return at.Unix()
}
