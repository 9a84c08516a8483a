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
	Served   map[string]string // the images of the uncached tags that policies must apply to
	Complete map[string]bool   // the images that must be pullable without the upstream
	Partial  bool              // a quota may have kept layers from being cached
}

func cachesFeature() Feature {
	return Feature{
		Name: "caches", Setup: addReaders,
		Kinds: []Kind{
			{Name: "set-cache", Weight: 1, Predict: setCache, Generate: generateCache},
			{Name: "delete-cache", Weight: 1, Predict: setCache, Generate: inProject},
			{Name: "start-cache", Weight: 3, Workflow: startCache},
			{Name: "use-cache", Weight: 60, Workflow: useCache},
			{Name: "set-link", Weight: 1, Predict: setLink, Generate: generateLink},
			{Name: "list-fetched", Read: true, Predict: listFetched},
		},
		Intercept: interceptForCache,
		Settle:    recordLimits,
		CheckWrite: func(s *Site, p *Prediction, w Write) {
			if s.isCache(w.Repo) && !w.cached {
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
			return s.index == 1 || (fetches && s.isCache(s.resolve(op.Repo)))
		},
		Reserved: func(s *Site, project string) bool {
			return s.Caches[project] != nil && s.Caches[project].Remote == Remote
		},
		DeleteProject: func(s *Site, project string) {
			delete(s.Caches, project)
			delete(s.OwnSource, project)
		},
	}
}

func (s *Site) cacheOf(repo string) *Cache { return s.Caches[projectOf(repo)] }

// isCache is also true for the repositories that a deleted cache has left.
func (s *Site) isCache(repo string) bool { return s.cacheOf(repo) != nil || s.repo(repo).Cached != nil }

func (s *Site) pushedRepos(project string) []string {
	return filter(s.reposOf(project), func(repo string) bool { return s.Repos[repo].Cached == nil })
}

func generateCache(g *Gen) Op {
	project := g.project()
	allow := prefer(g, []string{"**", project + "/app"}, project+"/lib")
	return Op{Project: project, Name: g.remote(project), Repo: allow, Mode: pick(g, "", "", "keep-removed-tags")}
}

// startCache replaces the repositories of a project with a cache, whose tags may be protected.
func startCache(g *Gen) {
	s, cache := g.Site, generateCache(g)
	if len(s.Caches) > 0 || len(s.Repos) == 0 {
		return
	}
	g.some(50, "set-protection")
	for _, repo := range s.pushedRepos(cache.Project) {
		g.emit(Op{Kind: "delete-repo", User: Operator, Repo: repo})
	}
	for _, alias := range s.aliasesIn(cache.Project) {
		g.emit(Op{Kind: "set-cache", User: Operator, Project: cache.Project, Name: cache.Name, Repo: cache.Repo})
		g.emit(Op{Kind: "delete-alias", User: Operator, Repo: alias})
	}
	cache.Kind, cache.User = "set-cache", Operator
	g.emit(cache)
}

// useCache may change a tag of the upstream, its cached copy and the rules, and then pulls the tag through the cache.
func useCache(g *Gen) {
	repo, tag := g.repo(), pick(g, Tags[0], pick(g, Tags...))
	if !g.Site.isCache(repo) {
		return
	}
	g.some(20, "set-protection")
	if g.Site.repo(repo).Tags[tag].Image != "" && g.chance(50) {
		g.emit(Op{Kind: "delete-tag", User: Operator, Repo: repo, Tag: tag})
	}
	g.some(40, "set-quota")
	if g.enabled["signatures"] {
		g.some(40, "set-signature-rule")
	}
	image := g.Site.world.Sites[1].repo(repo).Tags[tag].Image
	upstream := func(kind, tag, image string) {
		g.emit(Op{Kind: kind, Site: 1, User: Operator, Repo: repo, Tag: tag, Image: image})
	}
	switch {
	case image == "" || g.chance(40):
		image = pick(g, Taggable...)
		upstream("push", tag, image)
	case g.chance(15):
		upstream("delete-tag", tag, "")
	case g.chance(30):
		upstream("push", "", g.key()+"-"+image)
	}
	op := pick(g, Op{Tag: tag}, Op{Tag: tag, Mode: "head"}, Op{Tag: tag, Mode: "head"}, Op{Image: pick(g, withChildren(image)...)})
	op.Kind, op.Repo, op.User = "pull", repo, pick(g, Anonymous, Anonymous, g.user())
	g.emit(op)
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
	if len(s.aliasesIn(op.Project)) > 0 {
		p.Refuse(AliasReserved, Refused)
	}
	if len(s.reposOf(op.Project)) > 0 && !s.OwnSource[op.Project] && !s.can(op.User, "administer", "**") {
		p.Tolerate(Refused) // if a registry-wide rule would deny the pulls of the operator's cache
	}
	p.Commit = func(Result) {
		s.Caches[op.Project] = &Cache{op.Name, op.Repo, op.Mode == "keep-removed-tags"}
		s.OwnSource[op.Project] = op.Name != Remote
	}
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
			if op.Kind == "repair-layer" && s.online(op.From) {
				p.Attempt = func() { s.mayFetch(op.From) } // a repair starts with a download instead
			}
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

// usageUnknown reports whether a quota limits the layers of a project, in which a cache has fetched only some of them.
func (s *Site) usageUnknown(project string) bool {
	return s.quota(project).Layers > 0 && len(s.pushedRepos(project)) < len(s.reposOf(project))
}

// usageOfCache allows fewer layers than the manifests reference, because a cache fetches them on demand.
func usageOfCache(s *Site, p *Prediction, op Op) {
	images, tags := s.used(op.Project)
	p.Expect(WithinQuota, fmt.Sprint("tags=", tags))
	for n := range len(layers) + 1 {
		p.Allow(fmt.Sprint("layers=", min(n, len(layersOf(images)))), fmt.Sprint("trash=", n))
	}
}
