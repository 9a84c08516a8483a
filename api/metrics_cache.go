package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// CacheFigures are what the cache of layers has done and holds; the metrics below say what each is.
type CacheFigures struct {
	Hits, Joined, Filled, Passed           uint64
	Fallbacks                              uint64
	Served, FromPeers, FromSource, ToPeers uint64
	Evicted, GivenWay, Damaged, Purged     uint64
	FailedFills, PeerFailures              uint64
	Bytes, Limit, Layers, Fills            int64
	Failing                                bool
}

// WatchCache makes every scrape ask source. Call it once, on a node with a cache.
func (m *Metrics) WatchCache(source func() CacheFigures) error {
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return cacheFigures(source()) },
		all:     cacheFigures(CacheFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}

func cacheFigures(f CacheFigures) []figure {
	const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
	return []figure{
		{"pontoon_cache_hits_total", "Reads of a layer that was completely in the layer cache.", float64(f.Hits), counter},
		{"pontoon_cache_joins_total", "Reads that joined a cache fill in progress.", float64(f.Joined), counter},
		{"pontoon_cache_misses_total", "Reads that started a cache fill.", float64(f.Filled), counter},
		{"pontoon_cache_passes_total", "Reads that went directly to the object store.", float64(f.Passed), counter},
		{"pontoon_cache_fallbacks_total", "Reads that started in the cache and continued from the object store.", float64(f.Fallbacks), counter},
		{"pontoon_cache_served_bytes_total", "Bytes that reads took from the cache.", float64(f.Served), counter},
		{"pontoon_cache_peer_received_bytes_total", "Bytes that fills took from other nodes.", float64(f.FromPeers), counter},
		{"pontoon_cache_store_received_bytes_total", "Bytes that fills took from the store.", float64(f.FromSource), counter},
		{"pontoon_cache_peer_sent_bytes_total", "Bytes sent from the cache to other nodes.", float64(f.ToPeers), counter},
		{"pontoon_cache_evictions_total", "Layers evicted to make room for others.", float64(f.Evicted), counter},
		{"pontoon_cache_given_way_total", "Layers that were removed for free space, or for a smaller cache.size.", float64(f.GivenWay), counter},
		{"pontoon_cache_damaged_total", "Layers whose file was damaged, unreadable or deleted.", float64(f.Damaged), counter},
		{"pontoon_cache_purged_total", "Layers removed from the cache because they were garbage collected or lost.", float64(f.Purged), counter},
		{"pontoon_cache_failed_fills_total", "Cache fills that failed because of the object store, the disk or a wrong digest.", float64(f.FailedFills), counter},
		{"pontoon_cache_peer_failures_total", "Times that another node was skipped because it was down, slow or sent wrong data.", float64(f.PeerFailures), counter},
		{"pontoon_cache_bytes", "Bytes used by the cache, including space reserved for fills.", float64(f.Bytes), gauge},
		{"pontoon_cache_limit_bytes", "Bytes that the cache may use: cache.size, or less if cache.minfree requires it.", float64(f.Limit), gauge},
		{"pontoon_cache_layers", "Layers in the cache, complete or partial.", float64(f.Layers), gauge},
		{"pontoon_cache_fills", "Cache fills in progress.", float64(f.Fills), gauge},
		{"pontoon_cache_failing", "1 while the cache's disk is not used; the log shows why.", truth(f.Failing), gauge},
	}
}
