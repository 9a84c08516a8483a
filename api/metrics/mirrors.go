package metrics

import "time"

// MirrorStats describes replication to and from other registries. It is identical to the type that cluster/mirror returns.
type MirrorStats = struct {
	Lag                     time.Duration
	Failed, Halted          int
	Copied, Failures, Bytes uint64
}

// WatchMirrors registers the metrics of mirrors. Each scrape calls source.
func (r *Registry) WatchMirrors(source func() MirrorStats) error {
	return watch(r, source, func(out Samples, s MirrorStats) {
		out.Gauge("pontoon_mirror_lag_seconds", "On the leader: how far the slowest replication rule is behind.", s.Lag.Seconds())
		out.Gauge("pontoon_mirror_failed_tags", "On the leader: tags that failed to replicate and will be retried.", float64(s.Failed))
		out.Gauge("pontoon_mirror_halted", "On the leader: replication rules that are stopped, or paused by a restore.", float64(s.Halted))
		out.Counter("pontoon_mirror_tags_total", "Tags that this node has copied or deleted for replication.", float64(s.Copied))
		out.Counter("pontoon_mirror_failures_total", "Failed replication attempts of this node.", float64(s.Failures))
		out.Counter("pontoon_mirror_bytes_total", "Bytes of layers that this node has transferred for replication.", float64(s.Bytes))
	})
}
