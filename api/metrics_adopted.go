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
			{"pontoon_adopted_layers", "Layers that are served from stores imported in place.", float64(f.Served), gauge},
			{"pontoon_adopted_unverified_layers", "Imported layers whose digest is not verified yet.", float64(f.Unverified), gauge},
			{"pontoon_adopted_exposed_layers", "Imported layers whose old registry is not decommissioned, and could delete them.", float64(f.Exposed), gauge},
			{"pontoon_adopted_lost_layers", "Imported layers that are missing or corrupt, and not repaired.", float64(f.Lost), gauge},
			{"pontoon_adopted_unreadable_stores", "Imported stores that are in use and that this node cannot read.", float64(f.Unreadable), gauge},
			{"pontoon_adopted_stuck_stores", "On the leader: imported stores in which verification or copying fails.", float64(f.Stuck), gauge},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(AdoptedFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}
