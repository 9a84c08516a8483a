package metrics

import "github.com/pontoon-registry/pontoon/api/proxy"

// WatchProxy registers the metrics of pull-through caches. Each scrape calls source. The request metrics have the same names and
// labels as in distribution.
func (r *Registry) WatchProxy(source func() proxy.Figures) error {
	return watch(r, source, func(out Samples, s proxy.Figures) {
		for kind, n := range map[string]proxy.Counts{"manifest": s.Manifests, "blob": s.Blobs} {
			byType := out.With("type", kind)
			byType.Counter("registry_proxy_requests_total", "Requests to pull-through caches.", float64(n.Hits+n.Misses))
			byType.Counter("registry_proxy_hits_total", "Requests that were served from the cache.", float64(n.Hits))
			byType.Counter("registry_proxy_misses_total", "Requests for content that was not in the cache.", float64(n.Misses))
			byType.Counter("registry_proxy_pulled_bytes_total", "Bytes that came from upstreams.", float64(n.Fetched))
			byType.Counter("registry_proxy_pushed_bytes_total",
				"Bytes of all content that clients requested from pull-through caches.", float64(n.Served))
		}
		out.Counter("pontoon_proxy_stale_total", "Tags and lists that were served without confirmation by the upstream.", float64(s.Stale))
		out.Counter("pontoon_proxy_failures_total",
			"Requests that an upstream did not serve: it was down, rate limited, or sent an invalid response.", float64(s.Failures))
		out.Counter("pontoon_proxy_unkept_total", "Layers and tags that were fetched, and could not be kept.", float64(s.Unkept))
		out.Counter("pontoon_proxy_evictions_total", "Images that this node has evicted as the leader.", float64(s.Evictions))
	})
}
