package metrics

// FleetStats describes the agents of peer-to-peer distribution. Only the leader has agents.
type FleetStats struct {
	Online, Offline, Problems int
	// The layer bytes that agents reported while this node was the leader.
	FromPeers, FromRegistry, FromCache float64
	// Preheating is the number of running preheats. Succeeded and Failed count those that this node ran.
	Preheating        int
	Succeeded, Failed int64
}

// WatchFleet registers the metrics of agents and preheating. Each scrape calls source.
func (r *Registry) WatchFleet(source func() FleetStats) error {
	return watch(r, source, func(out Samples, s FleetStats) {
		out.Gauge("pontoon_agents_online", "Agents that are reporting. 0 on followers.", float64(s.Online))
		out.Gauge("pontoon_agents_offline",
			"Agents that stopped reporting within the last ten minutes. 0 on followers.", float64(s.Offline))
		out.Gauge("pontoon_agents_with_problems",
			"Online agents that report a problem; see `pontoon agent list`. 0 on followers.", float64(s.Problems))
		const bytes = "pontoon_agents_layer_bytes_total"
		const bytesHelp = "Layer bytes that agents got from each source: peers, registry or cache. The leader counts them."
		out.With("source", "peers").Counter(bytes, bytesHelp, s.FromPeers)
		out.With("source", "registry").Counter(bytes, bytesHelp, s.FromRegistry)
		out.With("source", "cache").Counter(bytes, bytesHelp, s.FromCache)
		out.Gauge("pontoon_agents_preheats_running", "Preheats in progress, of at most 32. 0 on followers.", float64(s.Preheating))
		const preheats = "pontoon_agents_preheats_total"
		const preheatsHelp = "Preheats that this node ran, by result: ok, or failed if it failed on any host or did not start."
		out.With("result", "ok").Counter(preheats, preheatsHelp, float64(s.Succeeded))
		out.With("result", "failed").Counter(preheats, preheatsHelp, float64(s.Failed))
	})
}
