package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// MirrorFigures are those of cluster/mirror.
type MirrorFigures = struct {
	Lag                     time.Duration
	Failed, Halted          int
	Copied, Failures, Bytes uint64
}

// WatchMirrors makes every scrape ask source. Call it once.
func (m *Metrics) WatchMirrors(source func() MirrorFigures) error {
	figures := func(f MirrorFigures) []figure {
		return []figure{
			{"pontoon_mirror_lag_seconds", "On the leader: how far the slowest mirror is behind.", f.Lag.Seconds(), prometheus.GaugeValue},
			{"pontoon_mirror_failed_tags", "On the leader: tags that mirrors failed to copy and will retry.", float64(f.Failed), prometheus.GaugeValue},
			{"pontoon_mirror_halted", "On the leader: mirrors that are stopped, or paused by a restore.", float64(f.Halted), prometheus.GaugeValue},
			{"pontoon_mirror_tags_total", "Tags that this node has copied or deleted for mirrors.", float64(f.Copied), prometheus.CounterValue},
			{"pontoon_mirror_failures_total", "Failed replication attempts of this node.", float64(f.Failures), prometheus.CounterValue},
			{"pontoon_mirror_bytes_total", "Bytes of layers that this node has transferred for mirrors.", float64(f.Bytes), prometheus.CounterValue},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(MirrorFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}
