package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/onceline/onceline/broker"
)

// maxRows limits the rows of each table on the overview. Each row costs a query per refresh.
const maxRows = 50

type overviewPage struct {
	inventory
	Filter              string
	Interval            time.Duration
	Groups, DeadLetters table
}

// table is a list of entities with their backlogs.
type table struct {
	Rows  []row
	Total int // entities that match the filter, shown or not
}

type row struct {
	Name, Topic, Group, DeadLetter string
	broker.Backlog
	NoGroups bool
	Pending  bool // there is no recent result
	Error    string
	Trend    trend
}

func (c *Console) showOverview(r *request) error {
	ctx, cancel := context.WithTimeout(r.Context(), pageWait)
	defer cancel()
	p := overviewPage{inventory: r.source.inventory(ctx), Filter: r.Form.Get("filter"), Interval: r.source.interval}
	groups, deadLetters := r.source.startTable(p.groups, p.Filter), r.source.startTable(p.deadLetters, p.Filter)
	p.Groups, p.DeadLetters = groups(ctx), deadLetters(ctx)
	c.render(r, http.StatusOK, "overview", "Overview", p)
	return nil
}

// startTable starts the queries for the entities whose name contains filter. It returns a
// function that waits for them until its context ends.
func (s *source) startTable(entities []broker.Entity, filter string) func(context.Context) table {
	entities = slices.DeleteFunc(slices.Clone(entities), func(e broker.Entity) bool {
		return !strings.Contains(strings.ToLower(e.Topic+" "+entityName(e)), strings.ToLower(filter))
	})
	t := table{Total: len(entities)}
	gauges := s.startBacklogQueries(entities[:min(len(entities), maxRows)])
	return func(ctx context.Context) table {
		for i, g := range gauges {
			e := entities[i]
			r := row{Name: entityName(e), Topic: e.Topic, Group: cmp.Or(e.Group, e.Subscription), DeadLetter: e.DeadLetter, NoGroups: g == nil}
			if g != nil {
				switch latest := g.wait(ctx); {
				case latest.Err != nil:
					r.Error = s.console.errorText(latest.Err)
				case time.Since(latest.At) > 3*s.interval:
					r.Pending = true
				default:
					r.Backlog = latest.Value
				}
				s.mu.Lock()
				r.Trend = drawTrend(g.samples, s.interval)
				s.mu.Unlock()
			}
			t.Rows = append(t.Rows, r)
		}
		return t
	}
}

// trend is a chart of the waiting messages, as SVG paths in a box of 120 by 28.
type trend struct {
	Line, Area, Label string
	LastY             string // the position of the latest sample, if its figure is known
}

// drawTrend draws the samples from zero to their maximum. It leaves a gap where the figure was
// unknown or no page was open.
func drawTrend(samples []sample, interval time.Duration) trend {
	if len(samples) == 0 {
		return trend{}
	}
	last := samples[len(samples)-1].at
	span := max(last.Sub(samples[0].at), 6*interval)
	var runs [][]sample
	var peak int64
	for i, s := range samples {
		if !s.waiting.Known() {
			continue
		}
		if i == 0 || !samples[i-1].waiting.Known() || s.at.Sub(samples[i-1].at) > 6*interval {
			runs = append(runs, nil)
		}
		runs[len(runs)-1], peak = append(runs[len(runs)-1], s), max(peak, s.waiting.Value)
	}
	x := func(s sample) float64 { return 118 - 116*float64(last.Sub(s.at))/float64(span) }
	y := func(s sample) string {
		return fmt.Sprintf("%.1f", 26-24*float64(s.waiting.Value)/float64(max(peak, 1)))
	}
	var line, area strings.Builder
	for _, run := range runs {
		var points strings.Builder
		for _, s := range run {
			fmt.Fprintf(&points, " %.1f,%s", x(s), y(s))
		}
		fmt.Fprintf(&line, "M%sh0", &points) // h0 makes a single sample visible
		fmt.Fprintf(&area, "M%.1f,26%sV26Z", x(run[0]), &points)
	}
	t := trend{Line: line.String(), Area: area.String(), Label: fmt.Sprintf("Waiting messages in the last %s; peak %s", formatDuration(span), formatCount(peak))}
	if s := samples[len(samples)-1]; s.waiting.Known() {
		t.LastY = y(s)
	}
	return t
}
