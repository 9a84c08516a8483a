package model

import (
	"fmt"
	"slices"
	"time"
)

// The promises of admin/pull-through-cache.md.
const (
	CacheFollows  Invariant = "a cache serves the upstream's image, or the cached image if it cannot follow the upstream"
	CacheUnmixed  Invariant = "no repository has both fetched and pushed images"
	CacheAllowed  Invariant = "a cache serves only the repositories that it allows"
	CacheContents Invariant = "a cache stores the images that were pulled, and nothing else"
)

// upstreamMemory is how long a cache remembers a list, a 404 or a failure of its upstream.
const upstreamMemory = 6 * time.Second

// Cache makes a project a pull-through cache of the same project on the second site. It checks the upstream on every pull of a tag.
type Cache struct {
	Remote, Allow   string
	KeepRemovedTags bool
}

// Cached is the additional state of a repository that a cache has filled.
type Cached struct {
	Served   map[string]string // the images of the tags that a quota kept from being cached
	Complete map[string]bool   // the images that must be pullable without the upstream
}

func cachesFeature() Feature {
	return Feature{
		Name: "caches",
		Kinds: []Kind{
			{Name: "set-cache", Weight: 2, Predict: setCache, Generate: generateCache},
			{Name: "delete-cache", Weight: 1, Predict: setCache, Generate: inProject},
			{Name: "use-cache", Weight: 30, Generate: generateCacheUse},
			{Name: "set-link", Weight: 2, Predict: setLink, Generate: generateLink},
			{Name: "list-fetched", Read: true, Predict: listFetched},
		},
		Intercept: interceptForCache,
		CheckWrite: func(s *Site, p *Prediction, w Write) {
			if s.isCache(w.Repo) {
				p.Refuse(CacheUnmixed, Refused)
			}
		},
		Written: func(s *Site, w Write) {
			if s.index == 1 && s.world.Sites[0].cacheOf(w.Repo) != nil {
				s.world.Now = max(s.world.Now, s.world.Sites[0].contacted+upstreamMemory)
			}
		},
		Probes: func(s *Site) []Op {
			return filter(forEachRepo("list-fetched"), func(op Op) bool { return s.isCache(op.Repo) })
		},
		SkipProbe: func(s *Site, op Op) bool {
			fetches := slices.Contains([]string{"pull", "list-tags", "referrers", "get-layer", "policy-status"}, op.Kind)
			return s.index == 1 || (fetches && s.isCache(op.Repo))
		},
		Reserved: func(s *Site, project string) bool {
			return s.Caches[project] != nil && s.Caches[project].Remote == Remote
		},
		DeleteProject: func(s *Site, project string) { delete(s.Caches, project) },
	}
}

func (s *Site) cacheOf(repo string) *Cache { return s.Caches[projectOf(repo)] }

// isCache is also true for the repositories that a deleted cache has left.
func (s *Site) isCache(repo string) bool { return s.cacheOf(repo) != nil || s.repo(repo).Cached != nil }

func (s *Site) pushedRepos(project string) []string {
	return filter(s.reposOf(project), func(repo string) bool { return s.Repos[repo].Cached == nil })
}

// generateCache usually first deletes the repositories that are in the way.
func generateCache(g *Gen) Op {
	project := g.project()
	for _, repo := range g.Site.pushedRepos(project) {
		deletion := Op{Kind: "delete-repo", User: Operator, Repo: repo}
		if g.chance(90) && !g.Site.world.predict(deletion).Refused() {
			g.emit(deletion)
		}
	}
	allow := pick(g, "**", "**", "**", project+"/app", project+"/lib")
	return Op{Project: project, Name: g.remote(project), Repo: allow, Mode: pick(g, "", "", "keep-removed-tags")}
}

// generateCacheUse pulls through a cache or changes its upstream. It pushes while there is no cache.
func generateCacheUse(g *Gen) Op {
	repos := filter(append([]string{Repos[0], Repos[0]}, Repos...), g.Site.isCache)
	if len(repos) == 0 {
		op := generatePush(g)
		op.Kind = "push"
		return op
	}
	repo, upstream := pick(g, repos...), g.Site.world.Sites[1]
	tags := keys(upstream.repo(repo).Tags)
	if g.chance(25 * len(tags)) {
		op := Op{Kind: "pull", User: pick(g, "", Anonymous), Repo: repo, Tag: prefer(g, tags, Tags...), Mode: pick(g, "", "head")}
		if g.chance(20) {
			op.Tag, op.Image = "", g.taggable(repo)
		}
		return op
	}
	g.Site = upstream
	op := Op{Kind: "push", User: Operator, Repo: repo, Tag: prefer(g, without(Tags, tags), Tags...), Image: pick(g, Taggable...)}
	switch {
	case len(tags) > 1 && g.chance(20):
		op.Kind, op.Tag, op.Image = "delete-tag", g.tag(repo), ""
	case len(tags) > 1 && g.enabled["signatures"] && g.chance(40):
		op.Tag, op.Image = "", g.key()+"-"+g.taggable(repo)
	}
	return op
}

// setCache sets or deletes the cache of Project, which has the remote Name and allows the pattern Repo.
func setCache(s *Site, p *Prediction, op Op) {
	if !s.administer(p, op.User, op.Project) {
		return
	}
	old := s.Caches[op.Project]
	if old != nil {
		s.checkRemote(p, op.User, old.Remote)
	}
	if op.Kind == "delete-cache" {
		if old == nil {
			p.Refuse(Absent, NotFound)
		}
		p.Commit = func(Result) { delete(s.Caches, op.Project) }
		return
	}
	s.checkRemote(p, op.User, op.Name)
	if len(s.pushedRepos(op.Project)) > 0 {
		p.Refuse(CacheUnmixed, Refused)
	}
	p.Commit = func(Result) { s.Caches[op.Project] = &Cache{op.Name, op.Repo, op.Mode == "keep-removed-tags"} }
}

func interceptForCache(s *Site, p *Prediction, op Op) bool {
	switch op.Kind {
	case "pull":
		if s.isCache(op.Repo) {
			pullThroughCache(s, p, op)
			return true
		}
	case "push", "upload", "mount", "repair-layer":
		if s.isCache(op.Repo) {
			s.authorize(p, op.User, "push", op.Repo)
			p.Refuse(CacheUnmixed, Refused)
			s.fetchLayer(p, op.Repo) // the client first checks whether its layers exist
			return true
		}
	case "usage":
		if slices.ContainsFunc(s.allLives(op.Project+"/**"), func(r *Repo) bool { return r.Cached != nil }) {
			usageOfCache(s, p, op)
			return true
		}
	}
	return false
}

// usageOfCache allows fewer layers than the manifests reference, because a cache fetches them on demand.
func usageOfCache(s *Site, p *Prediction, op Op) {
	images, tags := s.used(op.Project)
	p.Expect(WithinQuota, fmt.Sprint("tags=", tags))
	for n := range len(layers) + 1 {
		p.Allow(fmt.Sprint("layers=", min(n, len(layersOf(images)))), fmt.Sprint("trash=", n))
	}
}
