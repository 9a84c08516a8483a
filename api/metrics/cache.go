package metrics

// CacheStats describes the activity and the contents of a node's layer cache. The help texts of the metrics define the fields.
type CacheStats struct {
	Hits, Joined, Filled, Passed           uint64
	Fallbacks                              uint64
	Served, FromPeers, FromSource, ToPeers uint64
	Evicted, GivenWay, Damaged, Purged     uint64
	FailedFills, PeerFailures              uint64
	Bytes, Limit, Layers, Fills            int64
	Failing                                bool
}

// WatchCache registers the metrics of the layer cache. Each scrape calls source.
func (r *Registry) WatchCache(source func() CacheStats) error {
	return watch(r, source, func(out Samples, s CacheStats) {
		out.Counter("pontoon_cache_hits_total", "Reads of a layer that was completely in the layer cache.", float64(s.Hits))
		out.Counter("pontoon_cache_joins_total", "Reads that joined a cache fill in progress.", float64(s.Joined))
		out.Counter("pontoon_cache_misses_total", "Reads that started a cache fill.", float64(s.Filled))
		out.Counter("pontoon_cache_passes_total", "Reads that went directly to the object store.", float64(s.Passed))
		out.Counter("pontoon_cache_fallbacks_total",
			"Reads that started in the cache and continued from the object store.", float64(s.Fallbacks))
		out.Counter("pontoon_cache_served_bytes_total", "Bytes that reads took from the cache.", float64(s.Served))
		out.Counter("pontoon_cache_peer_received_bytes_total", "Bytes that fills took from other nodes.", float64(s.FromPeers))
		out.Counter("pontoon_cache_store_received_bytes_total", "Bytes that fills took from the store.", float64(s.FromSource))
		out.Counter("pontoon_cache_peer_sent_bytes_total", "Bytes sent from the cache to other nodes.", float64(s.ToPeers))
		out.Counter("pontoon_cache_evictions_total", "Layers evicted to make room for others.", float64(s.Evicted))
		out.Counter("pontoon_cache_given_way_total",
			"Layers that were removed for free space, or for a smaller cache.size.", float64(s.GivenWay))
		out.Counter("pontoon_cache_damaged_total", "Layers whose file was damaged, unreadable or deleted.", float64(s.Damaged))
		out.Counter("pontoon_cache_purged_total",
			"Layers removed from the cache because they were garbage collected or lost.", float64(s.Purged))
		out.Counter("pontoon_cache_failed_fills_total",
			"Cache fills that failed because of the object store, the disk or a wrong digest.", float64(s.FailedFills))
		out.Counter("pontoon_cache_peer_failures_total",
			"Times that another node was skipped because it was down, slow or sent wrong data.", float64(s.PeerFailures))
		out.Gauge("pontoon_cache_bytes", "Bytes used by the cache, including space reserved for fills.", float64(s.Bytes))
		out.Gauge("pontoon_cache_limit_bytes",
			"Bytes that the cache may use: cache.size, or less if cache.minfree requires it.", float64(s.Limit))
		out.Gauge("pontoon_cache_layers", "Layers in the cache, complete or partial.", float64(s.Layers))
		out.Gauge("pontoon_cache_fills", "Cache fills in progress.", float64(s.Fills))
		out.Gauge("pontoon_cache_failing", "1 while the cache's disk is not used; the log shows why.", Bool(s.Failing))
	})
}
