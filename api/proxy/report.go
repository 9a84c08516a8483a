package proxy

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// reportInterval is the minimum time between two reports of one manifest by one node.
const reportInterval = 5 * time.Minute

// ReportPull sends a HEAD for a cached manifest in the background, so that the upstream's garbage collection and
// retention count the image as used (PROXY-8). It never blocks. A report that fails is repeated by the first pull after
// reportInterval.
//
// Only an upstream that is also a Pontoon registry gets reports.
func (p *Proxy) ReportPull(from *meta.Proxied, d meta.Digest) {
	// If there are too many jobs, the next pull tries again.
	_, _ = p.reports.join(p, from, string(d), func(ctx context.Context, f *fetcher, j *job[struct{}]) error {
		if !f.client.IsPontoon() {
			return nil
		}
		// Reports run one at a time, so that they cannot queue ahead of clients' requests under the remote's rate limit.
		select {
		case j.slots.reporting <- struct{}{}:
			defer func() { <-j.slots.reporting }()
		case <-ctx.Done():
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
		defer cancel()
		if _, err := f.client.HeadManifest(ctx, from.Upstream, d.String()); err != nil {
			f.cfg.Log.DebugContext(ctx, "a pull-through cache could not report a pull to its upstream",
				"repository", from.Repository, "error", err)
		}
		return nil
	})
}
