package metrics

// TracingStats counts a node's sampled spans. The difference between Ended and Exported is queued or lost.
type TracingStats struct {
	Ended, Exported uint64
}

// WatchTracing registers the metrics of trace export. Each scrape calls source.
func (r *Registry) WatchTracing(source func() TracingStats) error {
	return watch(r, source, func(out Samples, s TracingStats) {
		out.Counter("pontoon_trace_spans_total", "Sampled spans that have ended. Absent if tracing is off.", float64(s.Ended))
		out.Counter("pontoon_trace_spans_exported_total",
			"Spans that the OpenTelemetry collector has accepted. The others are queued or were dropped.", float64(s.Exported))
	})
}
