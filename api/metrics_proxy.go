package api

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/api/proxy"
)

// WatchProxy makes every scrape ask source. Call it once. The metrics of requests have distribution's names and labels.
func (m *Metrics) WatchProxy(source func() proxy.Figures) (err error) {
	counter := func(name, help string, labels prometheus.Labels, value func(proxy.Figures) uint64) {
		opts := prometheus.CounterOpts{Name: name, Help: help, ConstLabels: labels}
		err = errors.Join(err, m.registry.Register(prometheus.NewCounterFunc(opts, func() float64 { return float64(value(source())) })))
	}
	for kind, of := range map[string]func(proxy.Figures) proxy.Counts{
		"manifest": func(f proxy.Figures) proxy.Counts { return f.Manifests },
		"blob":     func(f proxy.Figures) proxy.Counts { return f.Blobs },
	} {
		labels := prometheus.Labels{"type": kind}
		counter("registry_proxy_requests_total", "Requests to pull-through caches.", labels, func(f proxy.Figures) uint64 { return of(f).Hits + of(f).Misses })
		counter("registry_proxy_hits_total", "Requests that were served from the cache.", labels, func(f proxy.Figures) uint64 { return of(f).Hits })
		counter("registry_proxy_misses_total", "Requests for content that was not in the cache.", labels, func(f proxy.Figures) uint64 { return of(f).Misses })
		counter("registry_proxy_pulled_bytes_total", "Bytes that came from upstreams.", labels, func(f proxy.Figures) uint64 { return of(f).Fetched })
		counter("registry_proxy_pushed_bytes_total", "Bytes of all content that clients requested from pull-through caches.", labels, func(f proxy.Figures) uint64 { return of(f).Served })
	}
	counter("pontoon_proxy_stale_total", "Tags and lists that were served without confirmation by the upstream.", nil, func(f proxy.Figures) uint64 { return f.Stale })
	counter("pontoon_proxy_failures_total", "Requests that an upstream did not serve: it was down, rate limited, or sent an invalid response.", nil, func(f proxy.Figures) uint64 { return f.Failures })
	counter("pontoon_proxy_unkept_total", "Layers and tags that were fetched, and could not be kept.", nil, func(f proxy.Figures) uint64 { return f.Unkept })
	counter("pontoon_proxy_evictions_total", "Images that this node has evicted as the leader.", nil, func(f proxy.Figures) uint64 { return f.Evictions })
	return err
}
