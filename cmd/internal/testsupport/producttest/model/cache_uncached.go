package model

import "slices"

// A cache serves a tag that exceeds the tag quota without caching it. It remembers the tag, and tries again to cache it when it fetches or
// resolves the same image.

// serveUncached records a tag that exceeds the quota. The cache must remember it only for the rules that exist now.
func (s *Site) serveUncached(repo, tag, image string) {
	s.touch("quotas", repo, image)
	s.store(repo, "", image)
	state := s.Repos[repo].Cached
	s.uncached[repo] = append(s.uncached[repo], Reference(tag, image))
	delete(state.Served, tag)
	if len(s.policyRules(repo, tag)) > 0 {
		state.Served[tag] = image
	}
	if s.immutable("", repo, tag) {
		s.Tombstones[repo+":"+tag] = image
	}
}

// allowUncached allows for a cache that still remembers the tags that it could not store, even after the repository is deleted.
func (s *Site) allowUncached(p *Prediction, op Op, image string) {
	for _, reference := range s.uncached[op.Repo] {
		tag, served := parseReference(reference)
		if tag != op.Tag && len(s.policyRules(op.Repo, tag)) > 0 {
			p.Tolerate(Refused, Unavailable)
		}
		servesStale := !s.online(op.Repo) || s.cacheOf(op.Repo).KeepRemovedTags
		if tag == op.Tag && image == "" && op.Mode == "head" && servesStale {
			p.reasons = filter(p.reasons, func(reason Invariant) bool { return reason != Absent })
			p.Expect(CacheFollows)
			p.Allow(served)
		}
	}
}

// retryUncached records what a request that resolved to image may do with the uncached tags.
func (s *Site) retryUncached(op Op, image string) {
	s.mayFetch(op.Repo, s.uncached[op.Repo]...)
	for _, reference := range s.uncached[op.Repo] {
		tag, served := parseReference(reference)
		if tag == op.Tag && image == "" && s.cacheOf(op.Repo).KeepRemovedTags {
			s.mayFetchImage(op.Repo, served)
		}
		if tag != op.Tag && slices.Contains(withChildren(image), served) && s.immutable("", op.Repo, tag) {
			s.retried[op.Repo+":"+tag] = served
		}
	}
}

// mayHaveTombstone reports whether the retry of an uncached tag may have applied a protection that keeps the tag from getting an image.
func (s *Site) mayHaveTombstone(user, repo, tag, image string) bool {
	key := repo + ":" + tag
	if s.repo(repo).Tags[tag].Image != "" || s.Tombstones[key] != "" {
		return false
	}
	return s.retried[key] != "" && s.retried[key] != image && s.immutable(user, repo, tag)
}

// allowTombstone allows a cache to deny a tag that may have a tombstone. The denial shows that the tombstone exists.
func (s *Site) allowTombstone(p *Prediction, op Op, image string) {
	if image == "" || !s.mayHaveTombstone("", op.Repo, op.Tag, image) {
		return
	}
	p.Tolerate(Refused)
	p.denied = func() {
		key := op.Repo + ":" + op.Tag
		s.Tombstones[key] = s.retried[key]
		s.recordFetch(op, "")
		s.mayFetch(op.Repo, Reference(op.Tag, image)) // a policy may have denied the request instead
	}
}

// settleNewTag treats the new tag of the last request as uncached if the retries of other tags have filled the quota first.
func (s *Site) settleNewTag(repo string, fetched []string) {
	reference := s.newTags[repo]
	delete(s.newTags, repo)
	if reference == "" || slices.Contains(fetched, reference) {
		return
	}
	tag, image := parseReference(reference)
	_, others := s.used(projectOf(repo))
	if s.repo(repo).Tags[tag].Image != "" {
		others--
	}
	if limit := s.quota(projectOf(repo)).Tags; limit > 0 && others >= limit {
		delete(s.repo(repo).Tags, tag)
		s.serveUncached(repo, tag, image)
	}
}
