package bench

import (
	"slices"
	"strings"
	"testing"

	"github.com/onceline/onceline/conformance/history"
	"github.com/onceline/onceline/conformance/report"
)

// event is a line of a made-up history.
func event(kind, id, note string) report.Event {
	first, rest, _ := strings.Cut(note, " ")
	switch kind {
	case history.Receipt:
		return report.Event{Kind: kind, ID: id, Verdict: first}
	case history.Outcome:
		return report.Event{Kind: kind, ID: id, Action: first, State: rest}
	}
	return report.Event{Kind: kind, ID: id, Note: note}
}

func TestCheckQueue(t *testing.T) {
	fine := []report.Event{
		event(history.Publish, "a", ""), event(history.Receipt, "a", "Stored at 1"),
		event(history.Delivery, "a", ""), event(history.Outcome, "a", "Ack Confirmed"),
	}
	for name, c := range map[string]struct {
		events []report.Event
		want   Queue
	}{
		"nothing":  {nil, Queue{}},
		"all well": {fine, Queue{}},
		"lost": {append(slices.Clone(fine), event(history.Publish, "b", ""), event(history.Receipt, "b", "Stored at 2")),
			Queue{Lost: []string{"b"}}},
		"accepted and duplicate receipts promise too": {[]report.Event{
			event(history.Publish, "a", ""), event(history.Receipt, "a", "Accepted at 0"),
			event(history.Publish, "b", ""), event(history.Receipt, "b", "Duplicate at 0")},
			Queue{Lost: []string{"a", "b"}}},
		"a refused message may be absent": {append(slices.Clone(fine), event(history.Publish, "b", ""), event(history.Receipt, "b", "Refused (too large)")),
			Queue{}},
		"an unknown one too": {append(slices.Clone(fine), event(history.Publish, "b", ""), event(history.Receipt, "b", "Unknown (cut)")),
			Queue{}},
		"duplicated": {append(slices.Clone(fine), event(history.Delivery, "a", ""), event(history.Delivery, "a", "")),
			Queue{Duplicated: []string{"a"}}},
		"given back and come again is no duplicate": {[]report.Event{
			event(history.Publish, "a", ""), event(history.Receipt, "a", "Stored at 1"),
			event(history.Delivery, "a", ""), event(history.Outcome, "a", "Nack Confirmed"), event(history.Delivery, "a", "")},
			Queue{}},
		"unexpected": {append(slices.Clone(fine), event(history.Delivery, "x", "")),
			Queue{Unexpected: []string{"x"}}},
		"recovered": {append(slices.Clone(fine), event(history.Publish, "b", ""), event(history.Receipt, "b", "Unknown (cut)"), event(history.Delivery, "b", "")),
			Queue{Recovered: []string{"b"}}},
	} {
		got := CheckQueue(c.events)
		if !slices.Equal(got.Lost, c.want.Lost) || !slices.Equal(got.Duplicated, c.want.Duplicated) ||
			!slices.Equal(got.Unexpected, c.want.Unexpected) || !slices.Equal(got.Recovered, c.want.Recovered) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestCheckOrder(t *testing.T) {
	want := []string{"a", "b", "c"}
	deliveries := func(ids ...string) (es []report.Event) {
		for _, id := range ids {
			es = append(es, event(history.Delivery, id, ""))
		}
		return es
	}
	for _, c := range []struct {
		came      []string
		firstOnly bool
		late      []string
	}{
		{[]string{"a", "b", "c"}, false, nil},
		{[]string{"a", "x", "b", "y", "c"}, false, nil},
		{[]string{"a", "b", "b", "c"}, false, nil},           // given back, come again before the next
		{[]string{"a", "b", "c", "b"}, false, []string{"b"}}, // come again after the next
		{[]string{"a", "b", "c", "b"}, true, nil},
		{[]string{"b", "a", "c"}, true, []string{"a"}},
		{[]string{"c", "b", "a"}, false, []string{"b", "a"}},
	} {
		if late := CheckOrder(deliveries(c.came...), want, c.firstOnly); !slices.Equal(late, c.late) {
			t.Errorf("%v (first only %v): late %v, want %v", c.came, c.firstOnly, late, c.late)
		}
	}
}

func TestCheckEffects(t *testing.T) {
	n := CheckEffects([]report.Event{event(history.Effect, "a", ""), event(history.Delivery, "b", ""), event(history.Effect, "a", ""), event(history.Effect, "c", "")})
	if n["a"] != 2 || n["b"] != 0 || n["c"] != 1 {
		t.Error(n)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	h := newHistory()
	for range maxEvents + 5 {
		h.Add(report.Broker, "x", "", "%d%%", 5)
	}
	es := h.Events()
	if len(es) != maxEvents+1 || es[maxEvents].Kind != "cut" || es[0].Note != "5%" {
		t.Errorf("%d events, last %+v", len(es), es[len(es)-1])
	}
}

// TestAmounts: numbers read as people say them.
func TestAmounts(t *testing.T) {
	for n, want := range []string{"not at all, 0 copies", "once, 1 copy", "twice, 2 copies", "3 times, 3 copies"} {
		if got := FormatTimes(n) + ", " + FormatCount(n, "copy", "copies"); got != want {
			t.Errorf("%d: %s", n, got)
		}
	}
}
