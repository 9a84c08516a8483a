package metrics

import "time"

// ScanCounter registers the metrics of vulnerability scans and returns the function that counts a scan. It panics if it is
// called twice.
func (r *Registry) ScanCounter() func(scanner, outcome string, took time.Duration) {
	scans := r.counter("pontoon_scans_total",
		"Scans that this node ran as the leader, by result: done, failed or unscannable.", "scanner", "outcome")
	seconds := r.histogram("pontoon_scan_duration_seconds", "Duration of completed scans, including the time in the scanner's own queue.",
		[]float64{1, 2, 5, 10, 30, 60, 120, 300, 900, 3600}, "scanner")
	return func(scanner, outcome string, took time.Duration) {
		scans.WithLabelValues(scanner, outcome).Inc()
		if outcome == "done" {
			seconds.WithLabelValues(scanner).Observe(took.Seconds())
		}
	}
}

// ScannerStats describes one vulnerability scanner. It is identical to the type that cluster/scan returns.
type ScannerStats = struct {
	Name     string
	Up       bool
	Database time.Time
	Waiting  int
}

// WatchScanners registers the metrics of vulnerability scanners. Each scrape calls source.
func (r *Registry) WatchScanners(source func() []ScannerStats) error {
	return watch(r, source, func(out Samples, scanners []ScannerStats) {
		for _, s := range Each(out, scanners) {
			scanner := out.With("scanner", s.Name)
			scanner.Gauge("pontoon_scanner_up", "On the leader: 1 if the scanner is available.", Bool(s.Up))
			scanner.Gauge("pontoon_scan_waiting", "On the leader: images in the queue for the scanner.", float64(s.Waiting))
			scanner.If(!s.Database.IsZero()).Gauge("pontoon_scanner_database_age_seconds",
				"On the leader: age of the scanner's database, if the scanner reports it.", time.Since(s.Database).Seconds())
		}
	})
}

// ScanFailureStats describes the failures of one vulnerability scanner. It is identical to the type that cluster/scan returns.
type ScanFailureStats = struct {
	Name       string
	Degraded   bool
	Scans, VEX int
}

// WatchScanFailures registers the metrics of degraded scanners and failed scans. Each scrape calls source.
func (r *Registry) WatchScanFailures(source func() []ScanFailureStats) error {
	return watch(r, source, func(out Samples, scanners []ScanFailureStats) {
		for _, s := range Each(out, scanners) {
			scanner := out.With("scanner", s.Name)
			scanner.Gauge("pontoon_scanner_degraded",
				"On the leader: 1 if the scanner is too old, cannot update its database, or does not know the age of its database.",
				Bool(s.Degraded))
			scanner.Gauge("pontoon_scan_failing_images", "On the leader: images whose last scan failed.", float64(s.Scans))
			scanner.Gauge("pontoon_scan_unreadable_vex_images",
				"On the leader: images with a VEX document that cannot be read.", float64(s.VEX))
		}
	})
}
