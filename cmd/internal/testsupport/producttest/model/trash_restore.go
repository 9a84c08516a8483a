package model

import (
	"slices"
)

// latest returns the newest selected value of each tag, and of each manifest that had no tag.
func (r *Repo) latest(selected func(Former) bool) (values []Former) {
	for _, f := range slices.Backward(r.History) {
		same := func(v Former) bool { return v.Tag == f.Tag && (f.Tag != "" || v.Image == f.Image) }
		if selected(f) && !slices.ContainsFunc(values, same) {
			values = append(values, f)
		}
	}
	return values
}

// findFormer authorizes a restore into an existing repository, and returns the selected values of the newest repository that has any.
func (s *Site) findFormer(p *Prediction, op Op, selected func(Former) bool) (*Repo, []Former) {
	if !s.authorizeCall(p, op.User, "push", op.Repo) {
		return nil, nil
	}
	for _, r := range s.lives(op.User, op.Repo) {
		if values := r.latest(selected); len(values) > 0 && s.Repos[op.Repo] != nil {
			return r, values
		}
	}
	p.Refuse(Absent, NotFound, Refused)
	return nil, nil
}

// checkRestore adds the reasons not to restore a value. The write has the referrers that were not deleted before the value ended.
func (s *Site) checkRestore(p *Prediction, op Op, from *Repo, f Former, all []Former) Write {
	r := s.repo(op.Repo)
	w := Write{Via: "trash", User: op.User, Repo: op.Repo, Tag: f.Tag, Image: f.Image, With: slices.Clone(Images[f.Image].Children)}
	w.pushers = from.Pushers
	for _, other := range all {
		w.concurrent = append(w.concurrent, other.Image)
	}
	if from.Cached != nil && (s.Repos[op.Repo] == nil || r.Cached != nil) { // a cache has only the platforms and layers that it has fetched
		w.sparse = true
		w.With = filter(w.With, func(platform string) bool { return slices.Contains(from.Dropped, platform) })
		var last Former
		for _, life := range append(slices.Clone(s.Deleted[op.Repo]), r) {
			for _, value := range life.latest(func(other Former) bool { return other.Tag == f.Tag }) {
				last = value
			}
		}
		wasDeleted := r.Tags[f.Tag].Image == "" && last.Image == f.Image && !last.Withdrawn
		w.cached = f.Tag == "" || r.has(f) || wasDeleted
		if from != r && len(from.trashed()) == 0 {
			p.Tolerate(Refused)
		}
	}
	for _, other := range from.History {
		if other.Held && other.Ended >= f.Ended && slices.Contains(withChildren(f.Image), Images[other.Image].Subject) {
			w.With = append(w.With, other.Image)
		}
	}
	if !f.Held && !r.Manifests[f.Image] {
		p.Refuse(Restorable, Refused, NotFound)
	}
	switch current := r.Tags[f.Tag].Image; {
	case current == f.Image:
		w.Tag = ""
	case current != "" && op.Mode != "overwrite":
		p.Refuse(NewerPush, Refused)
	}
	lacksPlatform := len(without(Images[f.Image].Children, keys(r.Manifests))) > 0
	if r.Cached != nil && !w.cached && w.Tag == "" && r.Manifests[f.Image] && lacksPlatform {
		w.With = nil
		p.Tolerate(Refused) // the index is unchanged, unless the trash has a part that the cache lacks
	}
	addsManifests := len(without(w.images(), keys(r.Manifests))) > 0
	if w.Tag == "" && !addsManifests {
		return w
	}
	s.checkWrite(p, w)
	switch {
	case from.Cached == nil || w.sparse:
	case addsManifests:
		p.Refuse(CacheUnmixed, Refused)
	default:
		p.Tolerate(Refused) // the image has been pushed since, so its tag alone mixes nothing
	}
	return w
}

// restoreTag restores the previous value of Tag, or its last value with Image.
func restoreTag(s *Site, p *Prediction, op Op) {
	from, values := s.findFormer(p, op, func(f Former) bool { return f.Tag == op.Tag && (op.Image == "" || f.Image == op.Image) })
	if current := s.repo(op.Repo).Tags[op.Tag]; len(values) > 0 && op.Image == "" && current.Restored && current.Image != values[0].Image {
		p.Refuse(NewerPush, Refused, NotFound) // a repeated rollback does not undo itself
		return
	}
	isUndo := len(values) > 0 && op.Image == "" && op.Mode == "overwrite"
	isOther := func(f Former) bool { return f.Tag == op.Tag && f.Image != values[0].Image }
	if isUndo && s.repo(op.Repo).Tags[op.Tag].Image == values[0].Image && slices.ContainsFunc(from.History, isOther) {
		p.Refuse(NewerPush, Refused, NotFound) // the push cannot be undone without a digest
		return
	}
	s.restoreValues(p, op, from, values)
}

// restoreManifest restores Image with the tags that it has had.
func restoreManifest(s *Site, p *Prediction, op Op) {
	from, values := s.findFormer(p, op, func(f Former) bool { return f.Image == op.Image })
	s.restoreValues(p, op, from, values)
}

// restoreValues predicts a restore in which each value succeeds or fails separately. It is rejected if all of them fail.
func (s *Site) restoreValues(p *Prediction, op Op, from *Repo, values []Former) {
	var writes []Write
	var references, verified []string
	var certain []bool
	var rejection Prediction
	for _, f := range values {
		var one Prediction
		w := s.checkRestore(&one, op, from, f, values)
		if from != s.Repos[op.Repo] && s.Repos[op.Repo] != nil && len(s.policyRules(op.Repo, f.Tag)) > 0 {
			verified = append(verified, w.images()...) // like a push, the image stays if its tag is denied
		}
		if one.Refused() {
			rejection = one
			continue
		}
		writes, references = append(writes, w), append(references, Reference(f.Tag, f.Image))
		certain = append(certain, len(one.failures) == 0)
	}
	p.Attempt = func() {
		s.leftovers[op.Repo] = verified
		if from != nil && from != s.Repos[op.Repo] {
			s.mergedTags = append(s.mergedTags, from.History...)
		}
	}
	if len(writes) == 0 {
		for _, reason := range rejection.reasons {
			p.Refuse(reason, append(rejection.failures, Refused)...)
		}
		return
	}
	if s.exceedsQuota(writes...) { // the values compete for the quota, in any order
		clear(certain)
	}
	p.Expect(Restorable)
	for i, w := range writes {
		p.Allow(references[i])
		if certain[i] && w.Tag != "" {
			p.Expect(Restorable, references[i])
		}
	}
	if len(p.values) == 0 && (rejection.Refused() || slices.Contains(certain, false)) {
		p.Tolerate(Refused)
	}
	p.Commit = func(r Result) {
		for i, w := range writes {
			if certain[i] || slices.Contains(r.Values, references[i]) {
				s.write(w)
			}
		}
	}
}

// restoreRepo restores the most recently deleted repository of the name. If the name is in use, the trash keeps its copy.
func restoreRepo(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "push", op.Repo) {
		return
	}
	deleted, exists := s.Deleted[op.Repo], s.Repos[op.Repo] != nil
	from, last := &Repo{}, lastRestorable(deleted)
	if last >= 0 && slices.Contains(s.lives(op.User, op.Repo), deleted[last]) {
		from = deleted[last]
	}
	values := from.latest(func(f Former) bool { return f.Ended == from.Ended })
	returns := !exists && len(from.trashed()) > 0
	isBlocked := s.Aliases[op.Repo] != "" || s.frozen(op.Repo) || (s.isCache(op.Repo) && from.Cached == nil)
	switch {
	case len(values) > 0:
		s.restoreValues(p, op, from, values)
	case returns && isBlocked:
		p.Refuse(Restorable, Refused, NotFound)
	case returns:
		p.Expect(Restorable)
	default:
		s.checkExists(p, op.Repo)
		p.Expect(Restorable)
	}
	if returns && !isBlocked {
		p.Attempt = func() {
			s.Repos[op.Repo], s.Deleted[op.Repo] = from, slices.Concat(deleted[:last], deleted[last+1:])
			s.restoreAliases(op.Repo, from)
		}
	}
}

// lastRestorable returns the index of the newest deleted repository with content in the trash, or else of the newest one.
func lastRestorable(deleted []*Repo) int {
	last := len(deleted) - 1
	for i, r := range deleted {
		if len(r.trashed()) > 0 {
			last = i
		}
	}
	return last
}
