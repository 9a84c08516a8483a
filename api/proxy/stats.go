package proxy

import "sync/atomic"

// Counts holds the statistics for either manifests or blobs.
type Counts = struct {
	// Hits counts requests served from the cache. Misses counts requests that needed the upstream.
	Hits, Misses uint64
	// Fetched counts bytes received from upstreams. Served counts the size of all content that clients requested with
	// GET.
	Fetched, Served uint64
}

// Figures holds a node's pull-through cache statistics.
type Figures = struct {
	Manifests, Blobs Counts
	// Stale counts responses with a Doubt. Failures counts failed upstream requests. Unkept counts content that was
	// served but could not be stored. Evictions counts evicted images.
	Stale, Failures, Unkept, Evictions uint64
}

type counts struct{ hits, misses, fetched, served atomic.Uint64 }

func (c *counts) load() Counts {
	return Counts{c.hits.Load(), c.misses.Load(), c.fetched.Load(), c.served.Load()}
}

// Count records a request for a blob or a manifest, and the bytes sent for it.
func (p *Proxy) Count(blob, hit bool, bytes int64) {
	c := &p.manifestCount
	if blob {
		c = &p.blobCount
	}
	c.served.Add(uint64(bytes))
	if hit {
		c.hits.Add(1)
	} else {
		c.misses.Add(1)
	}
}

// Figures returns the current statistics.
func (p *Proxy) Figures() Figures {
	return Figures{p.manifestCount.load(), p.blobCount.load(), p.stale.Load(), p.failures.Load(), p.notStored.Load(), p.evictions.Load()}
}
