// Package ratios is for the onceline command, not for applications. It measures the speed
// and storage size of the dedup stores, on database servers that it starts itself. Most
// results are ratios between two ways of doing the same work, measured back to back, so
// they depend little on the machine.
package ratios

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/onceline/onceline/broker/driver/paired"
)

// Promise is a performance target that a measurement is checked against.
type Promise struct {
	// Name is the store and the aspect measured, such as "postgres.pipelined".
	Name string
	// What describes the measurement.
	What string
	// Bound is the limit for the median: an upper limit if Most is true, and otherwise a
	// lower limit.
	Bound float64
	Most  bool
	// Unit is the unit of Bound: "×", "s", "ms" or "B".
	Unit string
	// Exact is true for a measurement that is not a time. It is the same in every run, so
	// it gets no tolerance.
	Exact bool
}

// Met reports whether x meets the promise. If gate is true, as in a quick run, a promise
// that is not Exact has a tolerance of 10%.
func (p Promise) Met(x float64, gate bool) bool {
	bound := p.Bound
	switch {
	case gate && !p.Exact && p.Most:
		bound *= 1.1
	case gate && !p.Exact:
		bound *= 0.9
	}
	if p.Most {
		return x <= bound
	}
	return x >= bound
}

// Bounds formats the bound with its unit, such as "≥ 15 ×".
func (p Promise) Bounds() string {
	sign := "≥"
	if p.Most {
		sign = "≤"
	}
	return fmt.Sprintf("%s %g %s", sign, p.Bound, p.Unit)
}

// Options configures [Measure]. The zero value measures everything in full.
type Options struct {
	// Only selects the performance targets to measure. Each element is a path.Match pattern for
	// [Promise.Name]. Empty means all.
	Only []string
	// Quick repeats slow measurements less often, and allows a tolerance of 10%. A
	// measurement that misses its bound is repeated once, and fails if it misses again.
	Quick bool
	// Pairs is the number of pairs of runs for each ratio. Zero means 20.
	Pairs int
	// Markers is the number of markers in a full table. Zero means a million, which the
	// promises assume.
	Markers int
	// Progress, if not nil, is called for each step.
	Progress func(format string, a ...any)
}

// wants reports whether a promise is to be measured.
func (o *Options) wants(p Promise) bool {
	return len(o.Only) == 0 || slices.ContainsFunc(o.Only, func(pattern string) bool {
		ok, _ := path.Match(pattern, p.Name)
		return ok
	})
}

// Result is the measurement of one promise.
type Result struct {
	Promise
	// Median is the median of N measurements, each a pair of runs if the result is a ratio.
	// Low and High are its 95% confidence interval, from order statistics.
	Median, Low, High float64
	N                 int
	// Detail describes other observations, for display.
	Detail string
	// Kept is true if the promise was met.
	Kept bool
	// Again is true if this is the second attempt, after a miss.
	Again bool
	// Err is the error that prevented the measurement. It is [servers.ErrNotInstalled]
	// if a server is missing.
	Err error
}

// sample is a series of measurements.
type sample struct {
	values []float64
	detail string
}

// measurement is a promise and the function that measures it on a test
// environment of type B.
type measurement[B any] struct {
	Promise
	measure func(ctx context.Context, b B) (sample, error)
}

// bench is a test environment: the database server or file on which a group of
// measurements runs.
type bench interface{ close() error }

// Promises returns all promises, in the order in which they are measured.
func Promises() []Promise {
	var all []Promise
	for _, g := range groups(&Options{}) {
		all = append(all, g.promises()...)
	}
	return all
}

// group is a set of measurements that share one bench.
type group interface {
	promises() []Promise
	run(ctx context.Context, o *Options, found func(Result))
}

type groupOf[B bench] struct {
	name         string
	open         func(ctx context.Context, o *Options) (B, error)
	measurements []measurement[B]
}

func (g *groupOf[B]) promises() []Promise {
	ps := make([]Promise, len(g.measurements))
	for i, m := range g.measurements {
		ps[i] = m.Promise
	}
	return ps
}

// run opens one bench and runs the selected measurements on it in sequence.
func (g *groupOf[B]) run(ctx context.Context, o *Options, found func(Result)) {
	wanted := make([]measurement[B], 0, len(g.measurements))
	for _, m := range g.measurements {
		if o.wants(m.Promise) {
			wanted = append(wanted, m)
		}
	}
	if len(wanted) == 0 {
		return
	}
	o.Progress("%s: starting", g.name)
	var b B
	err := context.Cause(ctx)
	if err == nil {
		b, err = g.open(ctx, o)
	}
	if err != nil {
		for _, m := range wanted {
			found(Result{Promise: m.Promise, Err: fmt.Errorf("%s: %w", g.name, err)})
		}
		return
	}
	for _, m := range wanted {
		r := m.measureOnce(ctx, o, b)
		if o.Quick && r.Err == nil && !r.Kept && !m.Exact && ctx.Err() == nil {
			o.Progress("%s: measured %.3g %s, but the promise is %s; measuring again", m.Name, r.Median, m.Unit, m.Bounds())
			r = m.measureOnce(ctx, o, b)
			r.Again = true
		}
		found(r)
	}
	if err := b.close(); err != nil {
		o.Progress("%s: %v", g.name, err)
	}
}

func (m *measurement[B]) measureOnce(ctx context.Context, o *Options, b B) Result {
	r := Result{Promise: m.Promise}
	o.Progress("%s", m.Name)
	s, err := m.measure(ctx, b)
	switch {
	case err != nil:
		r.Err = err
	case len(s.values) == 0:
		r.Err = errNothing
	default:
		r.N, r.Detail = len(s.values), s.detail
		r.Median, r.Low, r.High = paired.Interval(s.values)
		r.Kept = r.meetsPromise(o.Quick)
	}
	return r
}

var errNothing = errors.New("nothing was measured")

// Measure measures the promises that o selects, and calls found with each result in the
// order of [Promises]. Measuring all takes two to five minutes. If ctx ends, the
// remaining results have its error.
func Measure(ctx context.Context, o Options, found func(Result)) {
	if o.Pairs <= 0 {
		o.Pairs = paired.Pairs
	}
	if o.Markers <= 0 {
		o.Markers = 1_000_000
	}
	if o.Progress == nil {
		o.Progress = func(string, ...any) {}
	}
	for _, g := range groups(&o) {
		g.run(ctx, &o, found)
	}
}

func groups(o *Options) []group {
	return []group{postgresGroup(o), latencyGroup(o), fullGroup(o), sqliteGroup(o), redisGroup(o)}
}

// workload is one method of handling messages, to be compared with another. Each call
// of run handles as many messages as the field messages specifies.
type workload struct {
	messages int
	run      func(ctx context.Context) error
}

// measurePairs measures n pairs of runs after one warm-up pair, alternating whether
// base or ours goes first. For each pair it returns the throughput of ours
// divided by that of base.
//
// Each run is split into parts, which also alternate. A burst of other load on
// the machine then affects both methods equally, which matters if their speeds
// are close.
func measurePairs(ctx context.Context, n, parts int, base, ours workload) (sample, error) {
	var s sample
	var total [2]time.Duration
	for i := -1; i < n; i++ {
		var took [2]time.Duration
		for turn := range 2 * parts {
			which := turn % 2
			if (i+turn/2)%2 != 0 {
				which = 1 - which
			}
			w := [2]workload{base, ours}[which]
			began := time.Now()
			if err := w.run(ctx); err != nil {
				return s, err
			}
			took[which] += time.Since(began)
		}
		if i < 0 {
			continue
		}
		s.values = append(s.values, secondsPerMessage(took[0], base.messages)/secondsPerMessage(took[1], ours.messages))
		total[0], total[1] = total[0]+took[0], total[1]+took[1]
	}
	s.detail = fmt.Sprintf("%.0f and %.0f messages/s", 1/secondsPerMessage(total[0], n*parts*base.messages), 1/secondsPerMessage(total[1], n*parts*ours.messages))
	return s, nil
}

func secondsPerMessage(d time.Duration, messages int) float64 { return d.Seconds() / float64(messages) }

// meetsPromise reports whether the median meets the promise. If gate is true, as in a
// quick run, it returns false only if the whole confidence interval misses the
// promise. The adapters' speed checks on real servers use the same rule.
func (r Result) meetsPromise(gate bool) bool {
	if gate && !r.Exact && r.N >= paired.Pairs { // fewer pairs give no useful interval
		return r.Met(r.Low, true) || r.Met(r.High, true)
	}
	return r.Met(r.Median, gate)
}
