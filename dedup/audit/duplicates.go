package audit

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"
)

func needsDuplicates(p *Plan) string {
	if p.Effects == nil || len(p.Effects.Key) == 0 {
		return "needs --effects and --key"
	}
	return ""
}

// duplicates finds keys with several effects. It groups the whole table regardless of Since,
// because the first copy may be old. It reports a key only if its last effect is in the period.
func duplicates(ctx context.Context, p *Plan, out *Check) (err error) {
	o, err := p.open(ctx, p.Effects, out)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.end()) }()
	stamp := "NULL"
	if col := o.effectTimeColumn(); col != "" {
		stamp = o.micros(col)
	}
	// inPeriod returns a SQL condition that is true if a time lies in the audited period. Its
	// argument is the SQL expression for that time. A missing time or a time in the future
	// counts as inside the period, so that a wrong time can't hide a duplicate.
	inPeriod := func(last string) string {
		if o.effectTimeColumn() == "" {
			return "1 = 1"
		}
		cond := fmt.Sprintf("%s < %d", last, p.Until.UnixMicro())
		if p.Until.Equal(p.Now) {
			cond = "1 = 1"
		}
		if !p.Since.IsZero() {
			cond += fmt.Sprintf(" AND %s >= %d", last, p.Since.UnixMicro())
		}
		return fmt.Sprintf("(%[1]s IS NULL OR %[1]s > %[2]d OR %[3]s)", last, p.future(), cond)
	}
	// Also report a key if one of its effects has no time, because that effect may
	// be in the period.
	when := fmt.Sprintf(" AND (%s OR %s > 0)", inPeriod("max("+stamp+")"), countIf(stamp+" IS NULL"))
	grouped := fmt.Sprintf("SELECT %s AS k, count(*) AS n, min(%[2]s) AS a, max(%[2]s) AS z FROM %[3]s WHERE %[4]s GROUP BY 1 HAVING count(*) > 1%[5]s", o.key(), stamp, o.table(), o.keyed(), when)
	var keys, more int64
	if err := o.one(ctx, "SELECT count(*), coalesce(sum(n - 1), 0) FROM ("+grouped+") AS d", &keys, &more); err != nil {
		return err
	}
	var rows, judged, keyless int64
	err = o.one(ctx, fmt.Sprintf("SELECT count(*), %s, %s FROM %s", countIf(o.keyed()+" AND "+inPeriod(stamp)), countIf("NOT "+o.keyed()+" AND "+inPeriod(stamp)), o.table()), &rows, &judged, &keyless)
	if err != nil {
		return err
	}
	out.Saw = plural(rows, "effect")
	p.skipped(out, keyless, has(keyless, "effect")+" no key")
	if rows == 0 {
		out.unjudged("there are no effects")
	} else if judged == 0 {
		quiet, err := p.hasTimedRows(ctx, o, o.keyed(), o.effectTimeColumn())
		if err != nil {
			return err
		}
		out.emptyPeriod(quiet && keyless == 0, "no effect with a key is in the period to judge")
	}
	if keys == 0 {
		return nil
	}
	f := Finding{Kind: AppliedTwice, Count: keys, Text: fmt.Sprintf("%s applied more than once, %s in excess", was(keys, "key"), plural(more, "effect"))}
	err = o.query(ctx, fmt.Sprintf("SELECT k, n, a, z FROM (%s) AS d ORDER BY n DESC, k LIMIT %d", grouped, p.Most), func(scan func(...any) error) error {
		var k []byte
		var e Example
		var a, z *int64
		if err := scan(&k, &e.Count, &a, &z); err != nil {
			return err
		}
		e.Key = formatKey(k)
		if a != nil && z != nil {
			e.First, e.Last, e.Note = at(*a), at(*z), p.describeInterval(*z-*a)
			if *z > p.future() {
				e.Note += ", with " + futureHint
			}
		}
		f.Examples = append(f.Examples, e)
		return nil
	})
	f.More = keys - int64(len(f.Examples))
	out.Findings = append(out.Findings, f)
	return err
}

// effectTimeColumn returns the column that best gives the time of an effect, or "".
func (o *tableReader) effectTimeColumn() string {
	if o.Applied != "" {
		return o.Applied
	}
	return o.Time
}

// describeInterval describes the time between two effects of a key.
func (p *Plan) describeInterval(micros int64) string {
	if micros > math.MaxInt64/1000 {
		return "centuries apart"
	}
	d := time.Duration(micros) * time.Microsecond
	s := formatDuration(d) + " apart"
	if p.Horizon > 0 && d > p.Horizon {
		s += ", beyond the horizon"
	}
	return s
}
