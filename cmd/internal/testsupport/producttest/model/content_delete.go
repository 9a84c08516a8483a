package model

import (
	"cmp"
	"maps"
	"slices"
)

// authorizeDeletion authorizes a deletion through /v2/ if Mode is empty, and otherwise through the admin API.
func (s *Site) authorizeDeletion(p *Prediction, op Op) bool {
	if !s.authorizeCall(p, op.User, "delete", op.Repo) {
		return false
	}
	if op.Mode == "permanent" {
		s.authorize(p, op.User, "administer", op.Repo)
	}
	return true
}

func removeTag(s *Site, p *Prediction, op Op) {
	if !s.authorizeDeletion(p, op) {
		return
	}
	r := s.repo(op.Repo)
	image := r.Tags[op.Tag].Image
	if image == "" {
		p.Refuse(Absent, NotFound)
	}
	s.checkDeleteTag(p, op.User, op.Repo, op.Tag)
	p.Commit = func(Result) {
		s.touchAs(op.User, "content", op.Repo, image)
		s.deleteTag(op.Repo, op.Tag)
		if op.Mode == "permanent" {
			r.History[len(r.History)-1].Held = false
			s.deleteUnused(op.Repo, image, true)
		}
	}
}

// checkDeleteTag adds all reasons to keep a tag. An empty user needs no permission.
func (s *Site) checkDeleteTag(p *Prediction, user, repo, tag string) {
	image := s.repo(repo).Tags[tag].Image
	s.checkUnprotected(p, user, repo, tag)
	s.checkUnpinned(p, repo, image)
	s.checkNotFrozen(p, repo, image)
}

func (s *Site) deleteTag(repo, tag string) {
	r := s.Repos[repo]
	if s.immutable("", repo, tag) {
		s.Tombstones[repo+":"+tag] = r.Tags[tag].Image
	}
	s.addFormer(r, tag, r.Tags[tag].Image)
	delete(r.Tags, tag)
}

func removeManifest(s *Site, p *Prediction, op Op) {
	if !s.authorizeDeletion(p, op) {
		return
	}
	r := s.repo(op.Repo)
	if !r.Manifests[op.Image] {
		p.Refuse(Absent, NotFound)
	}
	if len(r.parents(op.Image)) > 0 {
		p.Refuse(Complete, Refused)
	}
	s.checkNotFrozen(p, op.Repo, op.Image)
	s.checkFormerTags(p, op)
	for _, whole := range keys(r.Manifests) {
		if slices.Contains(r.closure(whole), op.Image) {
			s.checkUnpinned(p, op.Repo, whole)
			for _, tag := range r.tagsOf(whole) {
				s.checkUnprotected(p, op.User, op.Repo, tag)
			}
		}
	}
	p.Commit = func(Result) {
		s.touchAs(op.User, "content", op.Repo, op.Image)
		s.deleteManifest(op.Repo, op.Image)
		if op.Mode == "recursive" || op.Mode == "permanent" {
			s.deleteDependents(op.Repo, op.Image, op.Mode == "permanent")
		}
	}
}

// checkFormerTags denies a user who may delete only some tags an image that has had another tag.
func (s *Site) checkFormerTags(p *Prediction, op Op) {
	if s.canOnTag(op.User, "delete", op.Repo, "*") {
		return
	}
	r := s.repo(op.Repo)
	for _, f := range r.History {
		isOwn := f.Image == op.Image && f.Tag != ""
		related := slices.ContainsFunc(withChildren(f.Image), func(m string) bool {
			return m == Images[op.Image].Subject || slices.Contains(withChildren(op.Image), m)
		})
		switch {
		case s.canOnTag(op.User, "delete", op.Repo, f.Tag):
		case isOwn:
			p.Refuse(Permissions, Refused)
		case related:
			p.Tolerate(Refused)
		}
	}
	s.checkPusher(p, op, op.Image)
	for _, platform := range Images[op.Image].Children {
		isExclusive := r.Manifests[platform] && len(r.tagsOf(platform)) == 0 && len(r.parents(platform)) == 1
		if isExclusive && (op.Mode == "recursive" || op.Mode == "permanent") {
			s.checkPusher(p, op, platform)
		}
	}
}

// checkPusher denies the deletion of a manifest that the user has not pushed, unless another user has tagged its image.
func (s *Site) checkPusher(p *Prediction, op Op, manifest string) {
	r, user := s.repo(op.Repo), s.subject(op.User)
	pusher, certain := r.Pushers[manifest]
	if pusher == user {
		return
	}
	values := slices.Clone(r.History)
	for name, tag := range r.Tags {
		values = append(values, Former{Tag: name, Image: tag.Image, By: tag.By})
	}
	image := cmp.Or(Images[manifest].Subject, manifest)
	for _, f := range values {
		switch {
		case f.Tag == "" || f.By == user:
		case f.Image == manifest, f.Image == image, slices.Contains(r.parents(image), f.Image):
			return
		case slices.Contains(Images[f.Image].Children, image):
			certain = false // a deleted index counts while it is in the trash
		}
	}
	if certain {
		p.Refuse(Permissions, Refused)
	} else {
		p.Tolerate(Refused)
	}
}

// deleteManifest moves a manifest to the trash, under its tags if it has any.
func (s *Site) deleteManifest(repo, image string) {
	r := s.Repos[repo]
	tags := r.tagsOf(image)
	for _, tag := range tags {
		s.deleteTag(repo, tag)
	}
	if len(tags) == 0 {
		s.addFormer(r, "", image)
	}
	delete(r.Manifests, image)
	r.Dropped = append(r.Dropped, image)
}

// deleteUnused deletes an image with its platforms and referrers, except for the manifests that something else needs.
func (s *Site) deleteUnused(repo, image string, permanent bool) {
	r, subject := s.Repos[repo], Images[image].Subject
	if !r.Manifests[image] || len(r.tagsOf(image))+len(r.parents(image)) > 0 || r.Manifests[subject] || r.pinned(image) {
		return
	}
	if subject != "" {
		s.addFormer(r, "", image)
	}
	delete(r.Manifests, image)
	r.Dropped = append(r.Dropped, image)
	s.deleteDependents(repo, image, permanent)
}

func (s *Site) deleteDependents(repo, image string, permanent bool) {
	r := s.Repos[repo]
	if permanent {
		r.release(func(f Former) bool { return f.Image == image })
		permanent = !slices.Contains(r.trashed(), image) // an index in the trash still needs its platform's referrers
	}
	for _, m := range slices.Concat(Images[image].Children, r.referrers(image)) {
		s.deleteUnused(repo, m, permanent)
	}
}

func removeRepo(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "administer", op.Repo) {
		return
	}
	r := s.repo(op.Repo)
	s.checkExists(p, op.Repo)
	s.checkNotFrozen(p, op.Repo, "")
	for _, tag := range keys(r.Tags) {
		s.checkUnprotected(p, op.User, op.Repo, tag)
	}
	for _, image := range keys(r.Manifests) {
		s.checkUnpinned(p, op.Repo, image)
	}
	p.Commit = func(Result) {
		for _, image := range keys(r.Manifests) {
			s.deleteManifest(op.Repo, image)
		}
		r.Ended, r.Until, r.Rules = s.world.Now, s.deadline(TrashKeep), maps.Clone(s.Rules)
		r.release(func(Former) bool { return op.Mode == "permanent" })
		s.Deleted[op.Repo] = append(s.Deleted[op.Repo], r)
		delete(s.Repos, op.Repo)
		s.endAliases(op.Repo, r)
		if r.Cached != nil {
			clear(r.Cached.Served)
		}
		s.offerLayers(op.Repo, layers)
	}
}
