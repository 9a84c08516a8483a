package model

import "slices"

// MinimumAge is promised by admin/pull-through-cache.md and reference/cache-responses.md.
const MinimumAge Invariant = "a cache with a minimum age serves a new image only after its release, and the previous image until then"

// agedRepo is a repository in the second site's cache of the main site. The minimum age of that cache is longer than a run.
type agedRepo struct {
	seen     map[string][]string // by tag: the images that pulls have found in the main site
	served   map[string]bool     // by tag
	released []string
}

func minAgeFeature() Feature {
	return Feature{
		Name: "minimum age", Extends: "caches", FirstSeed: firstExtendedSeed,
		Setup: func(g *Gen) []Op {
			push := g.firstPush()
			pull := Op{Kind: "pull-aged", Site: 1, User: Operator, Repo: push.Repo, Tag: push.Tag}
			return []Op{push, pull, {Kind: "release-image", Site: 1, User: Operator, Repo: push.Repo, Image: push.Image}, pull}
		},
		Kinds: []Kind{
			{Name: "use-aged-cache", Weight: 5, Workflow: useAgedCache},
			{Name: "pull-aged", Read: true, Needs: mainSiteServes, Predict: pullAged},
			{Name: "release-image", Needs: isWaiting, Predict: releaseImage},
		},
	}
}

func useAgedCache(g *Gen) {
	pull := onTag(g)
	pull.Kind, pull.Site, pull.User = "pull-aged", 1, Operator
	g.emit(pull)
	if g.chance(50) {
		image := g.Site.repo(pull.Repo).Tags[pull.Tag].Image
		g.emit(Op{Kind: "release-image", Site: 1, User: pick(g, Operator, Operator, "ben"), Repo: pull.Repo, Image: image}, pull)
	}
}

// agedRepo returns a repository of the cache, or an empty one that is not stored.
func (s *Site) agedRepo(name string) *agedRepo {
	if r := s.aged[name]; r != nil {
		return r
	}
	return &agedRepo{seen: map[string][]string{}, served: map[string]bool{}}
}

// mainSiteServes reports whether the main site has pushed content for a tag. The feature caches covers the failures of an upstream,
// and the claims cover its policies, which apply to a cache even if its login may push.
func mainSiteServes(s *Site, op Op) bool {
	upstream := s.world.Sites[0]
	for _, rule := range upstream.Policies {
		if rule.RefusePulls && match(rule.Repos, upstream.resolve(op.Repo)) {
			return false
		}
	}
	pull := s.world.predict(Op{Kind: "pull", User: Operator, Repo: op.Repo, Tag: op.Tag})
	return !upstream.isCache(upstream.resolve(op.Repo)) && len(pull.failures) == 0
}

// pullAged reads the manifest of Repo:Tag through the cache.
func pullAged(s *Site, p *Prediction, op Op) {
	r, upstream := s.agedRepo(op.Repo), s.world.Sites[0]
	name := upstream.resolve(op.Repo)
	latest := upstream.repo(name).Tags[op.Tag].Image
	previous := filter(r.seen[op.Tag], func(image string) bool { return slices.Contains(r.released, image) })
	switch {
	case slices.Contains(r.released, latest):
		p.Expect(MinimumAge, latest)
	case len(previous) == 0:
		p.Refuse(MinimumAge, Refused)
	default: // The tag advances through its released images, and skips those that the upstream has withdrawn.
		p.Expect(MinimumAge)
		p.Allow(previous...)
		// The cache denies an image that the upstream has revoked and deleted.
		deleted := filter(previous, func(image string) bool { return !upstream.repo(name).Manifests[image] })
		if !r.served[op.Tag] || upstream.revoked(deleted, op.Repo, name) {
			p.Tolerate(Refused)
		}
	}
	p.Attempt = func() {
		s.aged[op.Repo] = r
		r.seen[op.Tag] = append(r.seen[op.Tag], latest)
	}
	p.Commit = func(Result) { r.served[op.Tag] = true }
}

func isWaiting(s *Site, op Op) bool {
	r := s.agedRepo(op.Repo)
	seen := slices.ContainsFunc(Tags, func(tag string) bool { return slices.Contains(r.seen[tag], op.Image) })
	return seen && !slices.Contains(r.released, op.Image)
}

// releaseImage ends the wait of Image and its platforms.
func releaseImage(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	r := s.agedRepo(op.Repo)
	p.Commit = func(Result) { r.released = append(r.released, withChildren(op.Image)...) }
}
