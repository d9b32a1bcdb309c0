package checkpoint

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/broker/boundary"
	"github.com/onceline/onceline/conformance/internal/bench"
	"github.com/onceline/onceline/conformance/target"
)

// TestMultiplicity: what a pipeline's outputs show, by how often they are there and by
// their numbers.
func TestMultiplicity(t *testing.T) {
	for _, c := range []struct {
		seen map[string][]string
		want boundary.Answer
		says string
	}{
		{map[string][]string{"a": {"1"}, "b": {"2"}, "c": {"3"}}, boundary.Once, "each of 3 messages"},
		{map[string][]string{"a": {"1"}, "c": {"3"}}, boundary.Lost, `1 have no output: ["b"]`},
		{map[string][]string{"a": {"1"}, "b": {"2", "2"}, "c": {"3"}}, boundary.Twice, `1 have their output stored more than once: ["b"]`},
		{map[string][]string{"a": {"1"}, "b": {"2"}, "c": {"4"}}, boundary.Twice, `too high a number`},
		{map[string][]string{"a": {"1"}, "b": {"2"}, "c": {"2"}}, boundary.Lost, `too low a number`},
		{map[string][]string{"a": {"1"}, "b": {"garbled"}, "c": {"3"}}, boundary.Lost, `"b as number garbled"`},
		{map[string][]string{"a": {"1", "1"}, "c": {"3"}}, boundary.Lost, `["b"]`}, // the worse of the two
	} {
		p := &pipelineBench{sent: []broker.Message{{ID: "a"}, {ID: "b"}, {ID: "c"}}, seen: c.seen}
		if got, why := p.judgeOutputs(); got != c.want || !strings.Contains(why, c.says) {
			t.Errorf("%v: %s: %s", c.seen, got, why)
		}
	}
}

func TestRedeliveredOutputIsNotCountedAsASecondCopy(t *testing.T) {
	for offset, want := range map[uint64]boundary.Answer{7: boundary.Once, 8: boundary.Twice} {
		m := broker.Message{ID: "a", Body: []byte("1")}
		p := &pipelineBench{sent: []broker.Message{m}, seen: map[string][]string{}, first: bench.FirstAttempts{}}
		p.recordOutput(&broker.Delivery{Message: m, Position: broker.Position{Offset: 7}, Attempt: broker.Attempt{Number: 1}})
		p.recordOutput(&broker.Delivery{Message: m, Position: broker.Position{Offset: offset}, Attempt: broker.Attempt{Number: 2}})
		if got, why := p.judgeOutputs(); got != want {
			t.Errorf("second delivery at offset %d: %s, want %s: %s", offset, got, want, why)
		}
	}
}

// TestALossIsTold: a loss that isn't logged as an error, or isn't counted, isn't told.
func TestALossIsTold(t *testing.T) {
	lost := fmt.Errorf("%w: checkpoint 2", target.ErrOutputLost)
	counted := map[string]float64{metricLosses: 1, metricAbortRate: 0.5}
	for _, c := range []struct {
		err     error
		log     string
		metrics map[string]float64
		told    bool
		says    string
	}{
		{lost, "level=ERROR", counted, true, metricAbortRate + " 0.5"},
		{lost, "", counted, false, "logged no error"},
		{lost, "level=ERROR", map[string]float64{metricLosses: 1}, false, "didn't count it"},
		{lost, "level=ERROR", map[string]float64{metricAbortRate: 1}, false, "didn't count it"},
	} {
		r := &pipelineRun{err: c.err, logs: &logBuffer{}, metrics: c.metrics}
		r.logs.text.WriteString(c.log)
		told, why, err := (&pipelineBench{}).checkLossReport(r)
		if err != nil || told != c.told || !strings.Contains(why, c.says) {
			t.Errorf("%v, logged %q, %v: %v, %s, %v", c.err, c.log, c.metrics, told, why, err)
		}
	}
	other := errors.New("the disk is full")
	if _, _, err := (&pipelineBench{}).checkLossReport(&pipelineRun{err: other, logs: &logBuffer{}}); !errors.Is(err, other) {
		t.Errorf("ended by something else: %v", err)
	}
}
