package metrics

import "time"

// NodeStats describes a node's Raft state, certificates and disk.
type NodeStats struct {
	// Leader is true if this node is the leader.
	Leader bool
	// LeaderKnown is true if this node knows the current leader.
	LeaderKnown bool
	// Term is the Raft term. Applied, Committed and Last are indexes in the Raft log.
	Term, Applied, Committed, Last uint64
	// Voters is the number of voters in the cluster.
	Voters int
	// FailureTolerance is the number of voters that can still fail without loss of quorum. It is negative without a quorum.
	FailureTolerance int
	// QueueBytes is the size of the commands that wait on this node to be appended to the leader's log.
	QueueBytes int64
	// LeaderSilence is the longest gap between two leader heartbeats in the last minute or two. It is 0 on a node that was the
	// leader for all of that time.
	LeaderSilence time.Duration
	// Panics counts the commands that caused a panic in this node's state machine.
	Panics uint64
	// ClusterCertificate and PublicCertificate are the expiry times of the certificates in use. A zero time omits the metric.
	ClusterCertificate, PublicCertificate time.Time
	// DiskFree and DiskWanted are the free bytes and the required free bytes in the data directory. Ballast is the size of the
	// file that reserves space so that the node can start on a full disk.
	DiskFree, DiskWanted, Ballast int64
	// DiskLevel is 0 if there is enough space, 1 if space is low, and 2 if the disk is full.
	DiskLevel int
	// DiskSize is the size of the file system in bytes, or 0 if it is unknown.
	DiskSize int64
}

// WatchNode registers the metrics of the node's Raft state, certificates and disk. Each scrape calls source.
func (r *Registry) WatchNode(source func() NodeStats) error {
	return watch(r, source, func(out Samples, s NodeStats) {
		out.Gauge("pontoon_raft_leader", "1 on the leader.", Bool(s.Leader))
		out.Gauge("pontoon_raft_leader_known", "1 while the node knows the current leader.", Bool(s.LeaderKnown))
		out.Gauge("pontoon_raft_term", "Raft term.", float64(s.Term))
		out.Gauge("pontoon_raft_applied_index", "Log index that this node's state has reached.", float64(s.Applied))
		out.Gauge("pontoon_raft_commit_index", "Log index that this node knows to be committed.", float64(s.Committed))
		out.Gauge("pontoon_raft_last_index", "Last index in this node's log.", float64(s.Last))
		out.Gauge("pontoon_raft_voters", "Voters in the cluster.", float64(s.Voters))
		out.Gauge("pontoon_failure_tolerance",
			"Voters that may still fail before writes stop. Unreachable regional stores can take a minute to count.",
			float64(s.FailureTolerance))
		out.Gauge("pontoon_queue_bytes", "Bytes of commands that wait on this node for the leader's log.", float64(s.QueueBytes))
		out.Gauge("pontoon_leader_silence_seconds",
			"Longest gap between two leader heartbeats in the last minute or two; 0 on a node that was the leader throughout.",
			s.LeaderSilence.Seconds())
		out.Counter("pontoon_state_panics_total",
			"Commands that caused a panic in this node's state machine and were rejected. Each one is a bug.", float64(s.Panics))
		out.Gauge("pontoon_disk_size_bytes", "Size of the file system of the data directory; 0 if it is not known.", float64(s.DiskSize))
		out.Gauge("pontoon_disk_free_bytes", "Bytes free under the data directory.", float64(s.DiskFree))
		out.Gauge("pontoon_disk_wanted_bytes", "Bytes that must be free (cluster.disk.minfree).", float64(s.DiskWanted))
		out.Gauge("pontoon_disk_ballast_bytes", "Size of the ballast file in bytes; 0 after it was released.", float64(s.Ballast))
		out.Gauge("pontoon_disk_level",
			"0: enough space; 1: low, the node does not lead and is not ready; 2: full, it does not take part in Raft.",
			float64(s.DiskLevel))
		reportCertificate(out, "cluster", s.ClusterCertificate)
		reportCertificate(out, "public", s.PublicCertificate)
	})
}

func reportCertificate(out Samples, name string, expires time.Time) {
	out.If(!expires.IsZero()).Gauge("pontoon_"+name+"_certificate_expiry_seconds",
		"Seconds until the "+name+" certificate in use expires.", time.Until(expires).Seconds())
}
