package demo

import (
	"fmt"
	"io"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
)

// NewMetrics returns a meter provider, and a handler that serves its metrics to Prometheus.
//
// This file keeps Prometheus out of the toolkit's dependencies. In your own service, replace
// it with OpenTelemetry's exporter, as in examples/shop. The metric names are the same.
func NewMetrics() (*sdkmetric.MeterProvider, http.Handler) {
	reader := sdkmetric.NewManualReader()
	return sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var all metricdata.ResourceMetrics
		if err := reader.Collect(r.Context(), &all); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		for _, scope := range all.ScopeMetrics {
			for _, m := range scope.Metrics {
				writeMetric(w, m)
			}
		}
	})
}

// writeMetric writes a gauge, a counter or a histogram of seconds.
func writeMetric(w io.Writer, m metricdata.Metrics) {
	name := strings.ReplaceAll(m.Name, ".", "_")
	if m.Unit == "s" {
		name += "_seconds"
	}
	sample := func(suffix string, value any, attrs attribute.Set, labels ...string) {
		for _, kv := range attrs.ToSlice() {
			labels = append(labels, fmt.Sprintf("%s=%q", strings.ReplaceAll(string(kv.Key), ".", "_"), kv.Value.String()))
		}
		fmt.Fprintf(w, "%s%s{%s} %v\n", name, suffix, strings.Join(labels, ","), value)
	}
	switch data := m.Data.(type) {
	case metricdata.Gauge[int64]:
		for _, p := range data.DataPoints {
			sample("", p.Value, p.Attributes)
		}
	case metricdata.Gauge[float64]:
		for _, p := range data.DataPoints {
			sample("", p.Value, p.Attributes)
		}
	case metricdata.Sum[int64]:
		if data.IsMonotonic && !strings.HasSuffix(name, "_total") {
			name += "_total"
		}
		for _, p := range data.DataPoints {
			sample("", p.Value, p.Attributes)
		}
	case metricdata.Histogram[float64]:
		for _, p := range data.DataPoints {
			var cumulative uint64
			for i, bound := range p.Bounds {
				cumulative += p.BucketCounts[i]
				sample("_bucket", cumulative, p.Attributes, fmt.Sprintf(`le="%v"`, bound))
			}
			sample("_bucket", p.Count, p.Attributes, `le="+Inf"`)
			sample("_sum", p.Sum, p.Attributes)
			sample("_count", p.Count, p.Attributes)
		}
	}
}
