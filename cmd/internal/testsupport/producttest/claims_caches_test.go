package producttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
)

const (
	cacheFollowsDenial  model.Invariant = "a cache does not serve a revalidated tag that its upstream denies"
	cacheSurvivesOutage model.Invariant = "a cache serves its images throughout an outage of the upstream"
)

// gateway forwards the cache's requests to the upstream. During a partial outage, only /v2/ responds.
func (r *claimRun) gateway(upstream *site.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if mode := r.outageMode.Load(); mode != nil && (*mode == "total" || req.URL.Path != "/v2/") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		res, err := upstream.Request(req.Context(), req.Method, req.URL.RequestURI(), req.Header, nil)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		maps.Copy(w.Header(), res.Header)
		w.WriteHeader(res.Status)
		w.Write(res.Body)
	}
}

// configureCache creates or updates a cache with the option Mode. It revalidates at each pull, and keeps images for N seconds.
func (c claimCall) configureCache(ctx context.Context) error {
	command := "cache update hub"
	if c.gatewayURL == "" {
		peer, err := c.world.Peer(ctx)
		if err != nil {
			return err
		}
		c.gatewayURL = c.world.Serve("gateway.test", c.gateway(peer.As(model.Lead)))
		if _, err := c.command(ctx, "remote create gateway "+c.gatewayURL); err != nil {
			return err
		}
		command = "cache create hub --remote gateway --upstream vendor --allow vendor/** --tag-ttl 0"
	}
	minAge := "0"
	if c.Mode == "min-age" {
		minAge = "3d"
	}
	keepsRemoved := c.Mode == "keep-removed-tags"
	_, err := c.command(ctx, fmt.Sprintf("%s --keep %ds --min-age %s --keep-removed-tags=%t", command, c.N, minAge, keepsRemoved))
	if err == nil {
		c.cacheEvicts = c.N > 0
	}
	return err
}

// pullCache pulls each tag through the cache, and from the upstream with the cache's login.
func (c claimCall) pullCache(ctx context.Context) error {
	if c.gatewayURL == "" {
		return errors.New("the cache does not exist")
	}
	upstream, cache := c.as(model.Lead, 1, model.UpstreamRepo), c.as(model.Reader, 0, model.CachedRepo)
	for _, tag := range model.Tags {
		head, headErr := upstream.readManifest(ctx, http.MethodHead, tag)
		_, denial := upstream.readManifest(ctx, http.MethodGet, tag)
		image := nameOf(head.Header.Get("Docker-Content-Digest"))
		deniedByPolicy := headErr == nil && outcomeOf(denial) == model.Refused
		wasCached := slices.Contains(cache.list(ctx, "inventory"), model.Reference("", image))
		res, err := cache.readManifest(ctx, http.MethodGet, tag)
		isStale := res.Header.Get("Age") != "" // After an outage, the cache waits before it contacts the upstream again.
		if deniedByPolicy && wasCached && !isStale {
			isServed := err == nil && nameOf(blobDigest(res.Body)) == image
			c.check(cacheFollowsDenial, !isServed, "the cache serves %s, but the upstream responds with %v", tag, denial)
		}
	}
	return nil
}

// outage fills the cache, and pulls again at the end of an outage of N seconds. Mode is partial or total.
func (c claimCall) outage(ctx context.Context) error {
	before := c.baselinePulls(ctx, model.CachedRepo)
	if !slices.ContainsFunc(before.targets(), before.succeeded) {
		return errors.New("the cache is empty")
	}
	awaitJobs()
	c.outageMode.Store(&c.Mode)
	defer c.outageMode.Store(nil)
	stored := c.as(model.Operator, c.Site, model.CachedRepo).list(ctx, "inventory")
	maps.DeleteFunc(before, func(t pullTarget, image string) bool { return !slices.Contains(stored, model.Reference(t.tag, image)) })
	time.Sleep(c.Duration())
	lost := before.lostIn(c.pullAll(ctx, model.Operator, model.CachedRepo))
	c.check(cacheSurvivesOutage, len(lost) == 0, "%q", lost)
	c.cover(c.Mode + " outage")
	return nil
}
