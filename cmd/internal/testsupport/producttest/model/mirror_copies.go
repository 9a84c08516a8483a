package model

import (
	"maps"
	"slices"
	"time"
)

// Replicated is promised by admin/replication.md.
const Replicated Invariant = "an active mirror copies its tags completely, and nothing else changes the target"

// CopyPrefix starts the names of the repositories that mirrors push to.
const CopyPrefix = "copy/"

// copyTime is the time within which a mirror copies a change, or stops.
const copyTime = 4 * time.Second

// startTime is the time within which the first mirror of a registry starts.
const startTime = 5 * time.Second

// Change is the state of a tag that a mirror replicates.
type Change struct {
	Image    string
	Parts    []string // platforms and referrers
	Deleted  bool     // by a user, and the mirror may not have replicated that yet
	Renamed  bool     // the tag has left with its repository
	Optional bool     // the mirror need not replicate the change
	At, Due  time.Duration
}

// tagCopy is a tag on the target of a mirror.
type tagCopy struct {
	image string
	may   map[string]time.Duration // until when the tag may get each image, or "" for its deletion
}

func settleMirrors(s *Site) {
	for _, repo := range Repos {
		if m := s.Mirrors[projectOf(repo)]; m != nil {
			if m.Paused || s.paused || s.stopped(projectOf(repo)) {
				s.world.Disrupted["mirrors"] = true
			}
			for _, tag := range Tags {
				s.queueChange(m, repo, tag)
				s.offerChange(m, repo, tag)
			}
		}
	}
	for _, m := range s.Mirrors {
		if m.stoppedMatching() {
			s.world.Disrupted["mirrors"] = true
		}
	}
}

// stoppedMatching reports whether the mirror's project has lost all its tags, which the status may report as a problem.
func (m *Mirror) stoppedMatching() (changed bool) {
	for _, change := range m.Queue {
		if change.Image != "" {
			return false
		}
		changed = changed || change.Due > 0 || change.Renamed
	}
	return changed
}

// queueChange records how the last step has changed a tag.
func (s *Site) queueChange(m *Mirror, repo, tag string) {
	r, change := s.repo(repo), m.Queue[repo+":"+tag]
	image := r.Tags[tag].Image
	if r.Cached != nil {
		image = ""
	}
	if image == change.Image && slices.Equal(change.Parts, r.closure(image)) {
		return
	}
	change.Parts = r.closure(image)
	change.Image, change.At, change.Due, change.Optional = image, s.world.Now, max(change.Due, s.world.Now+copyTime), false
	if image == "" {
		last := r.latest(func(f Former) bool { return f.Tag == tag })
		byRetention := len(last) > 0 && last[0].Ended == s.runs[repo]
		change.Optional = byRetention || !m.Deletes
		change.Deleted = change.Deleted || !change.Optional
	}
	m.Queue[repo+":"+tag] = change
}

// offerChange records what the mirror may now do to a tag on the target.
func (s *Site) offerChange(m *Mirror, repo, tag string) {
	key, now := repo+":"+tag, s.world.Now
	if s.copies[key] == nil {
		s.copies[key] = &tagCopy{may: map[string]time.Duration{}}
	}
	change, target, local := m.Queue[key], s.copies[key], s.repo(repo).Tags[tag]
	if change.At <= s.recovered || (local.Image != "" && local.Pushed < s.recovered) {
		change.Optional = true // the target may be ahead of a restored cluster
	}
	if s.repo(repo).Cached != nil {
		change.Optional = true // a queued deletion is skipped if the name now belongs to a cache
	}
	for _, rule := range s.policyRules(repo, Tags...) {
		if change.Image != "" && s.revocationOf(rule.Key, Write{Repo: repo, Image: change.Image}) != met {
			change.Optional, s.world.Disrupted["mirrors"] = true, true // a revoked image is reported, and not copied
		}
	}
	switch {
	case s.linkDown:
		change.Due = now + retryTime + upstreamMemory
	case m.Paused || s.paused || s.stopped(projectOf(repo)) || !m.selects(tag):
		change.Due = max(change.Due, now+margin)
	case change.Image == "" && change.Deleted && m.Deletes:
		target.may[""] = now + copyTime
	case change.Image != "":
		target.may[change.Image] = now + copyTime
		change.Deleted = change.Deleted && !s.passed(max(change.Due, s.firstCopy))
	}
	m.Queue[key] = change
}

// listCopies lists the copy of Repo as inventory does, and learns which changes have arrived.
func listCopies(s *Site, p *Prediction, op Op) {
	p.Expect(Replicated)
	for _, tag := range Tags {
		if s.copies[op.Repo+":"+tag] != nil {
			s.expectCopy(p, op.Repo, tag)
		} else {
			p.Expect(Replicated, Reference(tag, ""))
		}
	}
	if s.copies[op.Repo+":"+Tags[0]] != nil {
		for _, image := range keys(Images) { // manifests always stay on the target
			p.Allow(Reference("", image))
		}
	}
	p.Commit = func(r Result) {
		images := map[string]string{}
		for _, value := range r.Values {
			tag, image := parseReference(value)
			images[tag] = image
			s.touch("mirrors", op.Repo, image)
		}
		for _, tag := range Tags {
			if target := s.copies[op.Repo+":"+tag]; target != nil {
				target.image = images[tag]
				maps.DeleteFunc(target.may, func(_ string, until time.Duration) bool { return s.passed(until) })
			}
		}
	}
}

// expectCopy predicts a tag as TAG=IMAGE, or as TAG= if it is absent. It predicts the parts of an image as @IMAGE.
func (s *Site) expectCopy(p *Prediction, repo, tag string) {
	target, m := s.copies[repo+":"+tag], s.Mirrors[projectOf(repo)]
	if m != nil {
		change := m.Queue[repo+":"+tag]
		if !change.Optional && s.passed(max(change.Due, s.firstCopy)) {
			p.Expect(Replicated, Reference(tag, change.Image))
			for _, part := range change.Parts {
				p.Expect(Replicated, Reference("", part))
			}
			return
		}
	}
	p.Allow(Reference(tag, target.image))
	for _, image := range keys(target.may) {
		p.Allow(Reference(tag, image))
	}
}
