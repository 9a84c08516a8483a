package proxy

import "sync/atomic"

// Counts are those of manifests, or of blobs.
type Counts = struct {
	// Hits are requests that were served from what was here, Misses those that needed the upstream.
	Hits, Misses uint64
	// Fetched are bytes from upstreams. Served are those of all that clients have asked for with GET.
	Fetched, Served uint64
}

// Figures are what a node has done for proxies.
type Figures = struct {
	Manifests, Blobs Counts
	// Stale are answers with a Doubt, Failures requests that an upstream has not served, Unkept what was served and could not be kept.
	Stale, Failures, Unkept, Evictions uint64
}

type counts struct{ hits, misses, fetched, served atomic.Uint64 }

func (c *counts) load() Counts {
	return Counts{c.hits.Load(), c.misses.Load(), c.fetched.Load(), c.served.Load()}
}

// Count notes a request for a blob or a manifest, and the bytes that are sent for it.
func (p *Proxy) Count(blob, hit bool, bytes int64) {
	c := &p.manifestCount
	if blob {
		c = &p.blobCount
	}
	if c.served.Add(uint64(bytes)); hit {
		c.hits.Add(1)
	} else {
		c.misses.Add(1)
	}
}

// Figures answers them.
func (p *Proxy) Figures() Figures {
	return Figures{p.manifestCount.load(), p.blobCount.load(), p.stale.Load(), p.failures.Load(), p.unkept.Load(), p.evictions.Load()}
}
