package model

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Exists is the value of list-fetched for a repository that exists.
const Exists = "exists"

func pullThroughCache(s *Site, p *Prediction, op Op) {
	if !s.authorize(p, op.User, "pull", op.Repo) {
		return
	}
	after, image := s.fetch(p, op)
	s.allowUncached(p, op, image)
	if p.Refused() || image == "" {
		return
	}
	s.checkPoliciesOnPull(p, op, after, image)
	p.Expect(CacheFollows, image)
	p.Commit = func(Result) {
		s.touchAs(op.User, "content", op.Repo, image)
		for _, m := range withChildren(image) {
			s.store(op.Repo, "", m)
			if s.online(op.Repo) && s.quota(projectOf(op.Repo)).Layers == 0 {
				s.Repos[op.Repo].Cached.Complete[m] = true
			}
		}
		if s.online(op.Repo) && s.tagFits(op.Repo, op.Tag) {
			s.store(op.Repo, op.Tag, image)
		}
	}
}

// Fetches reports whether an operation is a pull through a cache.
func (w *World) Fetches(op Op) bool {
	return op.Kind == "pull" && op.Site == 0 && w.Sites[0].isCache(op.Repo)
}

// delaysVerifications reports whether the verifier may be waiting for a signature that a cache cannot fetch or store. It verifies
// one image at a time, without a deadline.
func (s *Site) delaysVerifications() bool {
	for repo, r := range s.Repos {
		blocked := s.linkDown || !s.passed(s.limited[repo])
		if r.Cached != nil && blocked && slices.ContainsFunc(keys(r.Manifests), r.hasSignature) {
			return true
		}
	}
	return false
}

// online reports whether a cache can fetch into a repository.
func (s *Site) online(repo string) bool {
	return s.cacheOf(repo) != nil && !s.linkDown && !s.frozen(repo)
}

func (s *Site) tagFits(repo, tag string) bool {
	_, tags := s.used(projectOf(repo))
	limit := s.quota(projectOf(repo)).Tags
	return limit == 0 || tags < limit || s.repo(repo).Tags[tag].Image != ""
}

func (s *Site) checkAllowed(p *Prediction, repo string) bool {
	cache := s.cacheOf(repo)
	if cache != nil && !match(cache.Allow, repo) {
		p.Refuse(CacheAllowed, Refused)
		return false
	}
	return true
}

// fetchLayer predicts a request for a layer. The model does not track which layers a cache has.
func (s *Site) fetchLayer(p *Prediction, repo string) {
	p.Tolerate(NotFound, Refused, Unavailable)
	if s.checkAllowed(p, repo) {
		p.Attempt = func() { s.mayFetch(repo) }
	}
}

// fetch predicts which image a cache serves for Tag or Image. It returns the repository as it is with all parts of that image, and with
// the tags that were served without being cached, because policies apply to them too.
func (s *Site) fetch(p *Prediction, op Op) (after *Repo, image string) {
	r, upstream := s.repo(op.Repo), s.world.Sites[1].repo(op.Repo)
	after, state := clone(r), cmp.Or(r.Cached, &Cached{})
	if !s.checkAllowed(p, op.Repo) {
		return after, ""
	}
	image = cmp.Or(op.Image, r.Tags[op.Tag].Image)
	if s.online(op.Repo) {
		if op.Tag != "" {
			image = s.followTag(p, op.Repo, op.Tag)
		}
		fetched := append(r.relatedIndexes(image), image)
		if latest := upstream.Tags[op.Tag].Image; slices.Contains(Images[latest].Children, image) {
			// The tag cannot move to this index. The cache may fetch the index anyway, and its signature covers the image.
			fetched = append(fetched, latest)
			p.Tolerate(Refused, Unavailable)
		}
		for _, whole := range fetched {
			for _, m := range upstream.closure(whole) {
				after.Manifests[m] = true
				if !r.Manifests[m] && !s.passed(s.lookups[op.Repo+"@"+m]) {
					p.Tolerate(Refused) // a deleted signature is fetched again only after the last lookup has expired
				}
			}
		}
		p.Attempt = func() { s.recordFetch(op, image) }
		s.allowTombstone(p, op, image)
	} else if s.linkDown && r.Manifests[image] {
		p.Attempt = func() { s.mayComplete(op.Repo, image) }
	}
	switch {
	case !after.Manifests[image] && s.online(op.Repo):
		p.Refuse(Absent, NotFound)
	case !after.Manifests[image]:
		p.Refuse(Absent, NotFound, Refused, Unavailable)
	case s.online(op.Repo) && s.quota(projectOf(op.Repo)).Layers > 0:
		s.touch("quotas", op.Repo, image)
		p.Tolerate(Refused, Unavailable)
	case !s.online(op.Repo) && !state.Complete[image]:
		p.Tolerate(NotFound, Refused, Unavailable)
	case !s.online(op.Repo) && state.Partial && r.hasSignature(image):
		p.Tolerate(Refused, Unavailable) // a verification or promotion needs the layer of a signature
	case !s.passed(s.limited[op.Repo]) && r.hasSignature(image):
		p.Tolerate(Unavailable) // the verification that a quota has blocked is retried within seconds
	}
	for tag, served := range state.Served {
		after.Tags[tag] = Tag{Image: served}
	}
	after.Tags[op.Tag] = Tag{Image: image}
	return after, image
}

// relatedIndexes returns the indexes that contain an image or one of its platforms. A cache fetches their signatures too.
func (r *Repo) relatedIndexes(image string) (indexes []string) {
	for _, m := range withChildren(image) {
		indexes = append(indexes, r.parents(m)...)
	}
	return indexes
}

// hasSignature reports whether a cache has a signature of an image, of its platforms or of a related index.
func (r *Repo) hasSignature(image string) bool {
	subjects := slices.Concat(withChildren(image), r.relatedIndexes(image))
	return slices.ContainsFunc(subjects, func(m string) bool { return len(r.referrers(m)) > 0 })
}

// recordLimits records until when a cache may remember that a quota has kept it from storing layers.
func recordLimits(s *Site) {
	for repo := range s.Repos {
		if s.quota(projectOf(repo)).Layers > 0 {
			s.limited[repo] = s.world.Now + upstreamMemory
		}
	}
}

// recordLookups records until when a cache may remember that it has fetched each of its signatures.
func recordLookups(s *Site) {
	for repo, r := range s.Repos {
		for image := range r.Manifests {
			if r.Cached != nil && Images[image].Key != "" {
				s.lookups[repo+"@"+image] = s.contacted + upstreamMemory
			}
		}
	}
}

// followTag returns the upstream's image, unless a rule keeps the cached tag from moving or from being deleted.
func (s *Site) followTag(p *Prediction, repo, tag string) string {
	r := s.repo(repo)
	cached, latest := r.Tags[tag].Image, s.world.Sites[1].repo(repo).Tags[tag].Image
	var change Prediction
	switch {
	case latest != "":
		s.checkMove(&change, "", repo, tag, latest)
		s.checkInherited(&change, "", repo, tag, latest)
	case s.cacheOf(repo).KeepRemovedTags:
		return cached
	default:
		s.checkDeleteTag(&change, "", repo, tag)
	}
	if !change.Refused() {
		return latest
	}
	if cached == "" && latest != "" {
		p.Refuse(TagProtection, Refused)
	}
	return cached
}

// recordFetch applies the effects that a request has even if a policy then denies it.
func (s *Site) recordFetch(op Op, image string) {
	r, upstream := s.repo(op.Repo), s.world.Sites[1].repo(op.Repo)
	for _, whole := range append(r.relatedIndexes(image), image, upstream.Tags[op.Tag].Image) {
		s.mayFetchImage(op.Repo, whole)
	}
	s.retryUncached(op, image)
	switch {
	case op.Tag == "":
	case image == "" && r.Tags[op.Tag].Image != "":
		s.deleteTag(op.Repo, op.Tag)
		r.History[len(r.History)-1].Withdrawn = true
	case image == "":
		delete(cmp.Or(r.Cached, &Cached{}).Served, op.Tag)
	case s.tagFits(op.Repo, op.Tag):
		s.mayFetch(op.Repo, Reference(op.Tag, image))
		if r.Tags[op.Tag].Image == "" {
			s.newTags[op.Repo] = Reference(op.Tag, image)
		}
	default:
		s.serveUncached(op.Repo, op.Tag, image)
	}
}

func (s *Site) mayFetch(repo string, references ...string) {
	s.contacted = s.world.Now
	s.fetching[repo] = slices.Concat(s.fetching[repo], references, []string{Exists})
}

func (s *Site) mayFetchImage(repo, image string) {
	for _, m := range s.world.Sites[1].repo(repo).closure(image) {
		s.mayFetch(repo, Reference("", m))
	}
}

// mayComplete records a pull during an outage. If the outage ends soon, a retry in the background fetches the image's signatures.
func (s *Site) mayComplete(repo, image string) {
	s.retryEnd = s.world.Now + retryTime
	for _, m := range withChildren(image) {
		for _, key := range SigningKeys {
			s.fetching[repo] = append(s.fetching[repo], Reference("", key+"-"+m))
		}
	}
}

// store adds an image, if there is one, to a repository of a cache.
func (s *Site) store(repo, tag, image string) {
	r := s.repo(repo)
	s.Repos[repo] = r
	r.Cached = cmp.Or(r.Cached, &Cached{Served: map[string]string{}, Complete: map[string]bool{}})
	r.Cached.Partial = r.Cached.Partial || s.quota(projectOf(repo)).Layers > 0
	delete(r.Cached.Served, tag)
	if image != "" && r.Tags[tag].Image != image {
		s.write(Write{Via: "caches", Repo: repo, Tag: tag, Image: image})
	}
}

// listFetched is like inventory, and learns which of the optional fetches have happened.
func listFetched(s *Site, p *Prediction, op Op) {
	r, optional := s.repo(op.Repo), s.fetching[op.Repo]
	p.Expect(CacheContents)
	p.Allow(optional...)
	if s.Repos[op.Repo] != nil {
		p.Expect(CacheContents, Exists)
	}
	for _, image := range keys(r.Manifests) {
		p.Expect(CacheContents, Reference("", image))
	}
	for _, tag := range keys(r.Tags) {
		if slices.ContainsFunc(optional, func(v string) bool { return strings.HasPrefix(v, tag+"=") }) {
			p.Allow(Reference(tag, r.Tags[tag].Image))
		} else {
			p.Expect(CacheContents, Reference(tag, r.Tags[tag].Image))
		}
	}
	for _, image := range s.leftovers[op.Repo] {
		p.Allow(Reference("", image))
	}
	p.Commit = func(result Result) {
		for _, value := range result.Values {
			tag, image := parseReference(value)
			s.store(op.Repo, tag, image)
		}
		s.settleNewTag(op.Repo, result.Values)
		recordLookups(s)
		if r.Cached != nil {
			maps.DeleteFunc(r.Cached.Complete, func(image string, _ bool) bool { return !r.Manifests[image] })
		}
		retrying := !s.passed(max(s.contacted+retryTime, s.retryEnd))
		// Only manifests are fetched in the background.
		s.fetching[op.Repo] = filter(optional, func(v string) bool { return retrying && !strings.Contains(v, "=") })
	}
}

func parseReference(value string) (tag, image string) {
	tag, image, _ = strings.Cut(strings.Replace(value, "@", "=", 1), "=")
	return tag, image
}
