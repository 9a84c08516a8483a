package metrics

import "time"

// ScrubStats describes the scrub, which verifies the content of all layers.
type ScrubStats struct {
	// Interval is zero if the scheduled scrub is off. OldestCheck is zero if the scrub has never started.
	Interval, OldestCheck time.Duration
	Damaged               int
	Paused                bool
}

// WatchScrub registers the metrics of the scrub. Each scrape calls source.
func (r *Registry) WatchScrub(source func() ScrubStats) error {
	return watch(r, source, func(out Samples, s ScrubStats) {
		paused := 0.0
		if s.Paused {
			paused = 1
		}
		out.Gauge("pontoon_scrub_interval_seconds",
			"Time over which a pass of the scrub is spread. 0 if the scheduled scrub is off.", s.Interval.Seconds())
		out.Gauge("pontoon_scrub_oldest_check_age_seconds",
			"Time within which every layer was verified or pushed. "+
				"Before the first pass has finished, the time since the scrub first started, or 0.", s.OldestCheck.Seconds())
		out.Gauge("pontoon_scrub_damaged_layers", "Damaged layers that the scrub could not repair, up to 10,000.", float64(s.Damaged))
		out.Gauge("pontoon_scrub_paused", "1 while the scrub waits for a store; see `pontoon storage status`.", paused)
	})
}
