package oci

import (
	"context"
	"errors"
	"net/http"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// maxPulls limits the number of manifests in a pullCounts.
const maxPulls = 50_000

type pullKey struct {
	repository string
	digest     meta.Digest
}

// pullCounts counts pulls by manifest. lost is true if some pulls are missing from it, because it was full or the node
// crashed.
type pullCounts struct {
	counts map[pullKey]int64
	lost   bool
}

func (c *pullCounts) add(key pullKey, n int64) {
	if c.counts == nil {
		c.counts = map[pullKey]int64{}
	}
	if len(c.counts) < maxPulls || c.counts[key] > 0 {
		c.counts[key] += n
	} else {
		c.lost = true
	}
}

func (c *pullCounts) empty() bool { return len(c.counts) == 0 && !c.lost }

// pullQueue passes pulls from requests to the reporter without blocking.
type pullQueue struct {
	// nonEmpty has capacity 1 and is signaled by the first add after a take.
	nonEmpty chan struct{}
	// mu guards counts.
	mu     sync.Mutex
	counts pullCounts
}

func (p *pullQueue) add(repository string, d meta.Digest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.counts.empty() {
		p.nonEmpty <- struct{}{}
	}
	p.counts.add(pullKey{repository, d}, 1)
}

func (p *pullQueue) take() (taken pullCounts) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.nonEmpty:
	default:
	}
	taken, p.counts = p.counts, pullCounts{}
	return taken
}

// notePull records a pull of a manifest, unless the caller is one of Pontoon's jobs or is in Config.PullsIgnore.
func (c *call) notePull(d meta.Digest) {
	if !c.Standby && !c.isScanner() && !c.isJob() && !c.ignored.has(c.identity.Subject, c.r.UserAgent()) {
		c.recordPull(d)
		if c.cachedDigest {
			c.Proxy.ReportPull(c.proxied, d)
		}
	}
}

// isJob reports whether the caller is a mirror, an import or a preheat rule. A pull-through cache is not a job: it pulls for its clients.
func (c *call) isJob() bool { return len(c.r.Header[meta.HeaderJob]) > 0 || c.isSystem() }

// isSystem reports whether this cluster made the call without a client, as for a preheat rule.
func (c *call) isSystem() bool { return c.identity.Method == "system" }

// countPull records the result of a manifest or blob GET in the metrics.
func (c *call) countPull(err error) {
	if c.r.Method != http.MethodGet || (c.target != targetManifest && c.target != targetBlob) {
		return
	}
	kind := "blobs"
	if c.target == targetManifest {
		kind = "manifests"
	}
	c.Metrics.Pulled(kind, pullResult(err))
}

func pullResult(err error) string {
	if err == nil {
		return "ok"
	}
	if errors.Is(err, context.Canceled) {
		return "client_gone"
	}
	status := statusOf(err).status
	switch status {
	case http.StatusUnauthorized:
		return "unauthenticated"
	case http.StatusForbidden:
		return "denied"
	case http.StatusNotFound:
		return "not_found"
	case statusClientClosed:
		return "client_gone"
	}
	if status < http.StatusInternalServerError {
		return "refused"
	}
	return "error"
}
