package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// ScannerFigure is that of cluster/scan.
type ScannerFigure = struct {
	Name     string
	Up       bool
	Database time.Time
	Waiting  int
}

// ScanCounter answers the function that counts a scan. Call it once.
func (m *Metrics) ScanCounter() func(scanner, outcome string, took time.Duration) {
	scans := m.counter("pontoon_scans_total", "Scans that this node has had done as the leader, by how they ended: done, failed or unscannable.", "scanner", "outcome")
	seconds := m.histogram("pontoon_scan_duration_seconds", "How long scans that were done took, with their time in the scanner's own queue.",
		[]float64{1, 2, 5, 10, 30, 60, 120, 300, 900, 3600}, "scanner")
	return func(scanner, outcome string, took time.Duration) {
		if scans.WithLabelValues(scanner, outcome).Inc(); outcome == "done" {
			seconds.WithLabelValues(scanner).Observe(took.Seconds())
		}
	}
}

// WatchScanners makes every scrape ask source. Call it once.
func (m *Metrics) WatchScanners(source func() []ScannerFigure) error {
	by := []string{"scanner"}
	return m.registry.Register(&scannerCollector{
		source:  source,
		up:      prometheus.NewDesc("pontoon_scanner_up", "On the leader: 1 if the scanner answers.", by, nil),
		age:     prometheus.NewDesc("pontoon_scanner_database_age_seconds", "On the leader: age of the scanner's database, if it says.", by, nil),
		waiting: prometheus.NewDesc("pontoon_scan_waiting", "On the leader: images in the queue for the scanner.", by, nil),
	})
}

type scannerCollector struct {
	source           func() []ScannerFigure
	up, age, waiting *prometheus.Desc
}

func (c *scannerCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.up
	out <- c.age
	out <- c.waiting
}

func (c *scannerCollector) Collect(out chan<- prometheus.Metric) {
	for _, f := range c.source() {
		up := 0.0
		if f.Up {
			up = 1
		}
		out <- prometheus.MustNewConstMetric(c.up, prometheus.GaugeValue, up, f.Name)
		out <- prometheus.MustNewConstMetric(c.waiting, prometheus.GaugeValue, float64(f.Waiting), f.Name)
		if !f.Database.IsZero() {
			out <- prometheus.MustNewConstMetric(c.age, prometheus.GaugeValue, time.Since(f.Database).Seconds(), f.Name)
		}
	}
}
