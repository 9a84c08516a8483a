package oci

import (
	"context"
	"errors"
	"net/http"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// maxPulls bounds the manifests of a tally.
const maxPulls = 50_000

type pulled struct {
	repository string
	digest     meta.Digest
}

// tally is pulls by manifest. lost says that there were others.
type tally struct {
	counts map[pulled]int64
	lost   bool
}

func (t *tally) add(key pulled, n int64) {
	if t.counts == nil {
		t.counts = map[pulled]int64{}
	}
	if len(t.counts) < maxPulls || t.counts[key] > 0 {
		t.counts[key] += n
	} else {
		t.lost = true
	}
}

func (t *tally) empty() bool { return len(t.counts) == 0 && !t.lost }

// pulls is where requests leave their pulls for the reporter, without waiting for it.
type pulls struct {
	// some gets a value with the first pull after a take, and has room for it.
	some chan struct{}
	// mu guards fresh.
	mu    sync.Mutex
	fresh tally
}

func (p *pulls) add(repository string, d meta.Digest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fresh.empty() {
		p.some <- struct{}{}
	}
	p.fresh.add(pulled{repository, d}, 1)
}

func (p *pulls) take() (taken tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.some:
	default:
	}
	taken, p.fresh = p.fresh, tally{}
	return taken
}

// notePull counts that the caller uses a manifest, unless it is one of Pontoon's jobs or is in Config.PullsIgnore.
func (c *call) notePull(d meta.Digest) {
	if !c.scanning() && !c.isJob() && !c.ignored.has(c.who.Subject, c.r.UserAgent()) {
		c.recordPull(d)
		if c.cachedDigest {
			c.Proxy.ReportPull(c.from, d)
		}
	}
}

// isJob reports whether the caller is a mirror or an import. A pull-through cache is not a job: it pulls for its clients.
func (c *call) isJob() bool { return len(c.r.Header[meta.HeaderJob]) > 0 }

// countPull tells the metrics how a GET of content ended.
func (c *call) countPull(err error) {
	if c.r.Method != http.MethodGet || (c.target != manifests && c.target != blobsOf) {
		return
	}
	what := "blobs"
	if c.target == manifests {
		what = "manifests"
	}
	c.Metrics.Pulled(what, pullResult(err))
}

func pullResult(err error) string {
	if err == nil {
		return "ok"
	}
	if errors.Is(err, context.Canceled) {
		return "client_gone"
	}
	status := answerOf(err).status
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
