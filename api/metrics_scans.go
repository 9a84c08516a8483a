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
	scans := m.counter("pontoon_scans_total", "Scans that this node ran as the leader, by result: done, failed or unscannable.", "scanner", "outcome")
	seconds := m.histogram("pontoon_scan_duration_seconds", "Duration of completed scans, including the time in the scanner's own queue.",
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
		up:      prometheus.NewDesc("pontoon_scanner_up", "On the leader: 1 if the scanner is available.", by, nil),
		age:     prometheus.NewDesc("pontoon_scanner_database_age_seconds", "On the leader: age of the scanner's database, if the scanner reports it.", by, nil),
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

// ScanFailures is that of cluster/scan.
type ScanFailures = struct {
	Name       string
	Degraded   bool
	Scans, VEX int
}

// WatchScanFailures makes every scrape call source. Call it once.
func (m *Metrics) WatchScanFailures(source func() []ScanFailures) error {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, "On the leader: "+help, []string{"scanner"}, nil)
	}
	return m.registry.Register(&scanFailureCollector{
		source:   source,
		degraded: desc("pontoon_scanner_degraded", "1 if the scanner is too old, cannot update its database, or does not know the age of its database."),
		scans:    desc("pontoon_scan_failing_images", "images whose last scan failed."),
		vex:      desc("pontoon_scan_unreadable_vex_images", "images with a VEX document that cannot be read."),
	})
}

type scanFailureCollector struct {
	source               func() []ScanFailures
	degraded, scans, vex *prometheus.Desc
}

func (c *scanFailureCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.degraded
	out <- c.scans
	out <- c.vex
}

func (c *scanFailureCollector) Collect(out chan<- prometheus.Metric) {
	for _, f := range c.source() {
		degraded := 0.0
		if f.Degraded {
			degraded = 1
		}
		out <- prometheus.MustNewConstMetric(c.degraded, prometheus.GaugeValue, degraded, f.Name)
		out <- prometheus.MustNewConstMetric(c.scans, prometheus.GaugeValue, float64(f.Scans), f.Name)
		out <- prometheus.MustNewConstMetric(c.vex, prometheus.GaugeValue, float64(f.VEX), f.Name)
	}
}
