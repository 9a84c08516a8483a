package metrics

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
)

// RemoteStats describes this node's access to other registries. It is identical to the type that cluster/remotes returns.
type RemoteStats = struct {
	Locked          int
	Logins, Refused uint64
}

// WatchRemotes registers the metrics of remotes, and the gauge that shows whether the cluster is paused after a restore. Each
// scrape calls source and reads this node's local state.
func (r *Registry) WatchRemotes(ledger meta.Ledger, source func() RemoteStats) error {
	type stats struct {
		RemoteStats
		paused bool
	}
	return watch(r, func() stats {
		s := stats{RemoteStats: source()}
		// The health checks report a state that cannot be read.
		_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) (err error) {
			s.paused, err = v.Paused()
			return err
		})
		return s
	}, func(out Samples, s stats) {
		out.Gauge("pontoon_remotes_locked",
			"Remotes whose password is encrypted with a secret that this node does not have.", float64(s.Locked))
		out.Counter("pontoon_remote_logins_total", "Token requests of this node that other registries responded to.", float64(s.Logins))
		out.Counter("pontoon_remote_withheld_total",
			"Requests that this node did not send to other registries because the rate limit was reached.", float64(s.Refused))
		out.Gauge("pontoon_restore_paused", "1 from a restore until the cluster is resumed.", Bool(s.paused))
	})
}
