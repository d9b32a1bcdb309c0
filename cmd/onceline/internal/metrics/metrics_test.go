package metrics

import (
	"fmt"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
)

func TestMetricsEscapeLabelsAndAccumulateBuckets(t *testing.T) {
	with := attribute.NewSet(attribute.String("messaging.destination.name", "a\"b\\c\nd\xff"))
	var b strings.Builder
	err := writeMetrics(&b, &metricdata.ResourceMetrics{ScopeMetrics: []metricdata.ScopeMetrics{{Metrics: []metricdata.Metrics{
		{Name: "x.took", Unit: "s", Description: "How\nlong.", Data: metricdata.Histogram[float64]{DataPoints: []metricdata.HistogramDataPoint[float64]{
			{Attributes: with, Bounds: []float64{0.5, 1}, BucketCounts: []uint64{3, 0, 2}, Count: 5, Sum: 7.25}}}},
		{Name: "x.n", Unit: "{message}", Description: "Messages.", Data: metricdata.Sum[int64]{IsMonotonic: true, DataPoints: []metricdata.DataPoint[int64]{{Value: 12345678901}}}},
	}}}})
	label := `messaging_destination_name="a\"b\\c\nd` + "\ufffd" + `"`
	want := fmt.Sprintf(`# HELP x_n_total Messages.
# TYPE x_n_total counter
x_n_total 1.2345678901e+10
# HELP x_took_seconds How\nlong.
# TYPE x_took_seconds histogram
x_took_seconds_bucket{%[1]s,le="0.5"} 3
x_took_seconds_bucket{%[1]s,le="1"} 3
x_took_seconds_bucket{%[1]s,le="+Inf"} 5
x_took_seconds_sum{%[1]s} 7.25
x_took_seconds_count{%[1]s} 5
`, label)
	if err != nil || b.String() != want {
		t.Errorf("%v\n%s\nwant\n%s", err, b.String(), want)
	}
}
