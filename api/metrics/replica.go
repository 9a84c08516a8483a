package metrics

import "time"

// ReplicaStats describes the replica, the second store for layers and backups.
type ReplicaStats struct {
	// Complete is the time up to which the replica is complete, or zero.
	Complete                                    time.Time
	Pending, Problems                           int
	HeldLayers, CopiedBytes, Fallbacks, Repairs int64
}

// WatchReplica registers the metrics of the replica. Each scrape calls source.
func (r *Registry) WatchReplica(source func() ReplicaStats) error {
	return watch(r, source, func(out Samples, s ReplicaStats) {
		out.Gauge("pontoon_replica_complete_timestamp_seconds",
			"Time up to which the replica has all metadata and layers. 0 while it is being filled.", float64(max(0, s.Complete.Unix())))
		out.Gauge("pontoon_replica_pending_layers", "Layers that wait to be copied to the replica, up to 10,000.", float64(s.Pending))
		out.Gauge("pontoon_replica_problems",
			"Errors that keep the replica from advancing; see `pontoon storage status`.", float64(s.Problems))
		out.Gauge("pontoon_replica_held_deletions",
			"Expired layers whose deletion from the replica waits for approval.", float64(s.HeldLayers))
		out.Counter("pontoon_replica_copied_bytes_total",
			"Bytes of layers that this node has copied to the replica.", float64(s.CopiedBytes))
		out.Counter("pontoon_replica_fallback_reads_total", "Reads that this node has served from the replica.", float64(s.Fallbacks))
		out.Counter("pontoon_replica_repairs_total", "Layers that this node has repaired from the replica.", float64(s.Repairs))
	})
}
