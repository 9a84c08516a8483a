package metrics

import "github.com/prometheus/client_golang/prometheus"

// NewCollector returns a collector of scrape-time metrics. Each scrape calls source once and passes the result to report, which
// declares the metrics together with their values:
//
//	func report(out metrics.Samples, s Stats) {
//		out.Counter("example_jobs_total", "Jobs that this node has finished.", float64(s.Finished))
//		out.If(s.Leader).Gauge("example_lag_seconds", "On the leader: age of the oldest job.", s.Lag.Seconds())
//		for _, q := range metrics.Each(out, s.Queues) {
//			out.With("queue", q.Name).Gauge("example_waiting", "Jobs in the queue.", float64(q.Waiting))
//		}
//	}
//
// To describe the metrics, the collector calls report with the zero value of S and does not call source. That call must reach
// every metric, so report uses [Samples.If] and [Each] in place of plain conditions and loops over the stats. Scrapes may call
// source and report concurrently.
func NewCollector[S any](source func() S, report func(Samples, S)) prometheus.Collector {
	return &collector[S]{source, report}
}

type collector[S any] struct {
	source func() S
	report func(Samples, S)
}

// Describe implements prometheus.Collector.
func (c *collector[S]) Describe(descs chan<- *prometheus.Desc) {
	var zero S
	c.report(Samples{descs: descs}, zero)
}

// Collect implements prometheus.Collector.
func (c *collector[S]) Collect(metrics chan<- prometheus.Metric) {
	c.report(Samples{metrics: metrics}, c.source())
}

// Samples receives the metrics that a report function declares. See [NewCollector].
type Samples struct {
	descs   chan<- *prometheus.Desc  // set while the collector is described
	metrics chan<- prometheus.Metric // set during a scrape, unless If has suppressed the samples

	labelNames, labelValues []string
}

// Gauge reports one sample of a gauge.
func (s Samples) Gauge(name, help string, value float64) {
	s.add(prometheus.GaugeValue, name, help, value)
}

// Counter reports one sample of a counter. The name must end in "_total".
func (s Samples) Counter(name, help string, value float64) {
	s.add(prometheus.CounterValue, name, help, value)
}

// With returns a copy of s that adds a label to its samples.
func (s Samples) With(label, value string) Samples {
	n := len(s.labelNames) // the capacity is limited so that copies do not share an array
	s.labelNames, s.labelValues = append(s.labelNames[:n:n], label), append(s.labelValues[:n:n], value)
	return s
}

// If returns a copy of s whose samples appear in a scrape only if present is true. The metrics are described in either case.
func (s Samples) If(present bool) Samples {
	if !present {
		s.metrics = nil
	}
	return s
}

func (s Samples) add(kind prometheus.ValueType, name, help string, value float64) {
	desc := prometheus.NewDesc(name, help, s.labelNames, nil)
	switch {
	case s.descs != nil:
		s.descs <- desc
	case s.metrics != nil:
		s.metrics <- prometheus.MustNewConstMetric(desc, kind, value, s.labelValues...)
	}
}

// Each returns items during a scrape. While the collector is described, it returns one zero item, so that a loop over the
// result declares its metrics.
func Each[T any](s Samples, items []T) []T {
	if s.descs != nil {
		return make([]T, 1)
	}
	return items
}

// Bool returns 1 for true and 0 for false.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// watch registers a collector of scrape-time metrics.
func watch[S any](r *Registry, source func() S, report func(Samples, S)) error {
	return r.registry.Register(NewCollector(source, report))
}
