package rabbitmq

import (
	"math"
	"testing"
)

func TestStreamCredit(t *testing.T) {
	for name, c := range map[string]struct{ max, perChunk, ready, credit, give int }{
		"eight batches":         {max: 100, perChunk: 100, give: 8},
		"a chunk holds more":    {max: 1, perChunk: 1000, give: 1},
		"which is on its way":   {max: 1, perChunk: 1000, credit: 1},
		"never beyond the most": {max: math.MaxInt, perChunk: 1, give: 16},
		"the next is there":     {max: 100, perChunk: 100, ready: 100},
		"over half is left":     {max: 100, perChunk: 100, credit: 5},
		"half is left":          {max: 100, perChunk: 100, ready: 99, credit: 4, give: 4},
	} {
		r := &streamReceiver{part: &streamPart{}, perChunk: c.perChunk, credit: c.credit}
		for range c.ready {
			r.ready.push(&streamEntry{})
		}
		if _, give := r.demand(c.max); give != c.give || r.credit != c.credit+c.give {
			t.Errorf("%s: gives %d, want %d; the broker has %d", name, give, c.give, r.credit)
		}
	}
}
