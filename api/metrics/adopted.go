package metrics

// AdoptedStats describes the stores that were imported in place ("adopted") from other registries.
type AdoptedStats struct {
	// Served, Unverified and Lost count imported layers. Exposed counts the layers whose old registry is not decommissioned.
	Served, Unverified, Lost, Exposed int64
	// Unreadable counts the stores that this node cannot read. Stuck counts the stores in which verification or copying
	// fails, and is zero except on the leader.
	Unreadable, Stuck int
}

// WatchAdopted registers the metrics of stores that were imported in place. Each scrape calls source.
func (r *Registry) WatchAdopted(source func() AdoptedStats) error {
	return watch(r, source, func(out Samples, s AdoptedStats) {
		out.Gauge("pontoon_adopted_layers", "Layers that are served from stores imported in place.", float64(s.Served))
		out.Gauge("pontoon_adopted_unverified_layers", "Imported layers whose digest is not verified yet.", float64(s.Unverified))
		out.Gauge("pontoon_adopted_exposed_layers",
			"Imported layers whose old registry is not decommissioned, and could delete them.", float64(s.Exposed))
		out.Gauge("pontoon_adopted_lost_layers", "Imported layers that are missing or corrupt, and not repaired.", float64(s.Lost))
		out.Gauge("pontoon_adopted_unreadable_stores",
			"Imported stores that are in use and that this node cannot read.", float64(s.Unreadable))
		out.Gauge("pontoon_adopted_stuck_stores",
			"On the leader: imported stores in which verification or copying fails.", float64(s.Stuck))
	})
}
