package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// AdoptedFigures are those of cluster/adopted.
type AdoptedFigures struct {
	Served, Unverified, Lost, Exposed int64
	Unreadable, Stuck                 int
}

// WatchAdopted makes every scrape ask source. Call it once.
func (m *Metrics) WatchAdopted(source func() AdoptedFigures) error {
	const gauge = prometheus.GaugeValue
	figures := func(f AdoptedFigures) []figure {
		return []figure{
			{"pontoon_adopted_layers", "Layers that are served from adopted stores.", float64(f.Served), gauge},
			{"pontoon_adopted_unverified_layers", "Those of them whose digest was not computed yet.", float64(f.Unverified), gauge},
			{"pontoon_adopted_exposed_layers", "Those of them whose old registry was not given up, and could delete them.", float64(f.Exposed), gauge},
			{"pontoon_adopted_lost_layers", "Adopted layers that were found missing or wrong, and are not healed.", float64(f.Lost), gauge},
			{"pontoon_adopted_unreadable_stores", "Adopted stores that layers are served from, and that this node cannot read.", float64(f.Unreadable), gauge},
			{"pontoon_adopted_stuck_stores", "On the leader: adopted stores in which verifying or copying fails.", float64(f.Stuck), gauge},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(AdoptedFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}
