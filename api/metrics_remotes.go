package api

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/meta"
)

// RemoteFigures are those of cluster/remotes.
type RemoteFigures = struct {
	Locked          int
	Logins, Refused uint64
}

// WatchRemotes makes every scrape ask source, and the ledger whether the cluster is paused. Call it once.
func (m *Metrics) WatchRemotes(ledger meta.Ledger, source func() RemoteFigures) error {
	figures := func(f RemoteFigures, paused bool) []figure {
		return []figure{
			{"pontoon_remotes_locked", "Remotes whose password is encrypted with a secret that this node does not have.", float64(f.Locked), prometheus.GaugeValue},
			{"pontoon_remote_logins_total", "Token requests of this node that other registries responded to.", float64(f.Logins), prometheus.CounterValue},
			{"pontoon_remote_withheld_total", "Requests that this node did not send to other registries because the rate limit was reached.", float64(f.Refused), prometheus.CounterValue},
			{"pontoon_restore_paused", "1 from a restore until the cluster is resumed.", truth(paused), prometheus.GaugeValue},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure {
			var paused bool
			// The node's checks tell of a state that fails.
			_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) (err error) { paused, err = v.Paused(); return err })
			return figures(source(), paused)
		},
		all:   figures(RemoteFigures{}, false),
		descs: map[string]*prometheus.Desc{},
	})
}
