package metrics

import "time"

// StandbyStats describes a node of a standby site.
type StandbyStats struct {
	// AsOf is the moment of the primary site's history that the node has, or zero.
	AsOf     time.Time
	Serving  bool
	Problems int
}

// WatchStandby registers the metrics of a standby node. Each scrape calls source.
func (r *Registry) WatchStandby(source func() StandbyStats) error {
	return watch(r, source, func(out Samples, s StandbyStats) {
		var lag, serving float64
		if !s.AsOf.IsZero() {
			lag = max(0, time.Since(s.AsOf).Seconds())
		}
		if s.Serving {
			serving = 1
		}
		out.Gauge("pontoon_standby_lag_seconds",
			"How far this standby node is behind the primary site. 0 until it has loaded the metadata.", lag)
		out.Gauge("pontoon_standby_serving", "1 if this standby node serves pulls.", serving)
		out.Gauge("pontoon_standby_problems", "Problems of this standby node; see `pontoon standby status`.", float64(s.Problems))
	})
}

// ReportPublicCertificate registers the metric of the registry's certificate on a standby node. On a member, WatchNode reports it.
func (r *Registry) ReportPublicCertificate(expiry func() time.Time) error {
	return watch(r, expiry, func(out Samples, expires time.Time) { reportCertificate(out, "public", expires) })
}
