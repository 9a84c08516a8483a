package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// HostAgentStats describes the activity of one `pontoon agent`. The help texts of the metrics define the fields.
type HostAgentStats struct {
	FromPeers, FromRegistry, FromCache, ToPeers  int64
	Served, Failed, Rejected                     int64
	PeerFailures, CorruptChunks, TrackerFailures int64
	CacheBytes, CacheLimit                       int64
	Depth, Downloads                             int
	Enrolled, CacheFailing, Misconfigured        bool
}

// NewForAgent returns a Registry with only the Go runtime metrics and the process metrics. It supports Handler and WatchHostAgent.
func NewForAgent() *Registry {
	r := &Registry{registry: prometheus.NewRegistry()}
	r.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// WatchHostAgent registers the metrics that an agent serves. Each scrape calls source.
func (r *Registry) WatchHostAgent(source func() HostAgentStats) error {
	return watch(r, source, func(out Samples, s HostAgentStats) {
		for from, bytes := range map[string]int64{"peer": s.FromPeers, "registry": s.FromRegistry, "cache": s.FromCache} {
			out.With("source", from).Counter("pontoon_agent_layer_bytes_total",
				"On an agent: layer bytes by source: peer, registry or cache.", float64(bytes))
		}
		out.Counter("pontoon_agent_relayed_bytes_total", "On an agent: layer bytes sent to peers.", float64(s.ToPeers))
		out.Counter("pontoon_agent_served_layers_total", "On an agent: layers that containerd received completely.", float64(s.Served))
		out.Counter("pontoon_agent_failed_layers_total",
			"On an agent: layers that containerd had to get from the registry.", float64(s.Failed))
		out.Counter("pontoon_agent_rejected_requests_total", "On an agent: requests without a valid ticket or pass.", float64(s.Rejected))
		out.Counter("pontoon_agent_peer_failures_total", "On an agent: downloads from a peer that failed.", float64(s.PeerFailures))
		out.Counter("pontoon_agent_corrupt_chunks_total", "On an agent: chunks that failed verification.", float64(s.CorruptChunks))
		out.Counter("pontoon_agent_tracker_failures_total", "On an agent: failed requests for peers.", float64(s.TrackerFailures))
		out.Gauge("pontoon_agent_depth", "On an agent: peers between this host and the source, in the latest download.", float64(s.Depth))
		out.Gauge("pontoon_agent_downloads", "On an agent: layers that are being downloaded.", float64(s.Downloads))
		out.Gauge("pontoon_agent_cache_bytes", "On an agent: bytes used by the cache.", float64(s.CacheBytes))
		out.Gauge("pontoon_agent_cache_limit_bytes", "On an agent: bytes that the cache may use.", float64(s.CacheLimit))
		out.Gauge("pontoon_agent_cache_failing",
			"On an agent: 1 while the cache's disk is not used; the log shows why.", Bool(s.CacheFailing))
		out.Gauge("pontoon_agent_enrolled", "On an agent: 1 while it has a valid credential.", Bool(s.Enrolled))
		out.Gauge("pontoon_agent_misconfigured",
			"On an agent: 1 if containerd's configuration bypasses it; the log shows why.", Bool(s.Misconfigured))
	})
}
