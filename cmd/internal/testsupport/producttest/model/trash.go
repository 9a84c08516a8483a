package model

import (
	"slices"
	"time"
)

// The promises of admin/trash.md and reference/restored-state.md.
const (
	Restorable Invariant = "deleted images stay in the trash for trash.keep, and restore completely"
	NewerPush  Invariant = "a restore overwrites no tag unless asked to"
)

// Former is an earlier value of a tag, or a deleted manifest that had no tag.
type Former struct {
	Tag, Image   string
	By           string // the subject that set the tag
	Ended, Until time.Duration
	Held         bool // still in the trash
	Withdrawn    bool // a cache has deleted the tag to follow its upstream
	Unadmitted   bool // a rename has added a policy, so a restore is no rollback
}

func trashFeature() Feature {
	former := func(g *Gen) (string, Former) {
		repo := g.repo()
		var all []Former
		for _, r := range g.Site.lives(Operator, repo) {
			all = append(all, r.History...)
		}
		return repo, prefer(g, all, Former{Tag: "v1", Image: "a"})
	}
	return Feature{
		Name: "trash", Always: true,
		Kinds: []Kind{
			{Name: "restore-tag", Weight: 4, Predict: restoreTag, Generate: func(g *Gen) Op {
				repo, f := former(g)
				if f.Tag == "" {
					return Op{Kind: "restore-manifest", Repo: repo, Image: f.Image}
				}
				return Op{Repo: repo, Tag: f.Tag, Image: pick(g, "", f.Image), Mode: pick(g, "", "overwrite", "overwrite")}
			}},
			{Name: "restore-manifest", Weight: 1, Predict: restoreManifest, Generate: func(g *Gen) Op {
				repo, f := former(g)
				return Op{Repo: repo, Image: f.Image, Mode: pick(g, "", "overwrite")}
			}},
			{Name: "restore-repo", Weight: 2, Predict: restoreRepo, Generate: func(g *Gen) Op {
				deleted := filter(Repos, func(repo string) bool { return len(g.Site.Deleted[repo]) > 0 })
				return Op{Repo: prefer(g, deleted, Repos...), Mode: pick(g, "", "overwrite")}
			}},
			{Name: "empty-trash", Weight: 1, Predict: emptyTrash, Generate: func(g *Gen) Op { return Op{Repo: g.pattern()} }},
			{Name: "list-trash", Weight: 1, Read: true, Predict: listTrash, Generate: onRepo},
		},
		Probes: func(*Site) []Op { return forEachRepo("list-trash") },
		Settle: func(s *Site) {
			s.extendFrozenTrash()
			for _, r := range s.allLives("**") {
				r.release(func(f Former) bool { return s.passed(f.Until) })
			}
			for repo, deleted := range s.Deleted {
				s.Deleted[repo] = filter(deleted, func(r *Repo) bool { return !s.passed(r.Until) || len(r.trashed()) > 0 })
			}
		},
	}
}

func forEachRepo(kind string) (ops []Op) {
	for _, repo := range Repos {
		ops = append(ops, Op{Kind: kind, User: Operator, Repo: repo})
	}
	return ops
}

func (s *Site) addFormer(r *Repo, tag, image string) {
	f := Former{Tag: tag, Image: image, By: r.Tags[tag].By, Ended: s.world.Now, Until: s.deadline(TrashKeep), Held: true}
	r.History = append(r.History, f)
}

// release removes values from the trash. Those of tags stay in the history.
func (r *Repo) release(selected func(Former) bool) {
	for i, f := range r.History {
		r.History[i].Held = f.Held && !selected(f)
	}
	r.History = slices.DeleteFunc(r.History, func(f Former) bool { return !f.Held && f.Tag == "" })
	r.Dropped = filter(r.Dropped, func(image string) bool { return slices.Contains(r.trashed(), image) })
}

// has reports whether a former value is current again.
func (r *Repo) has(f Former) bool {
	return r.Manifests[f.Image] && (f.Tag == "" || r.Tags[f.Tag].Image == f.Image)
}

// trashed returns the manifests that the trash needs.
func (r *Repo) trashed() (images []string) {
	for _, f := range r.History {
		if f.Held {
			images = append(images, withChildren(f.Image)...)
		}
	}
	return images
}

// allLives returns the existing and the deleted repositories that match a pattern.
func (s *Site) allLives(pattern string) (lives []*Repo) {
	for repo, r := range s.Repos {
		if match(pattern, repo) {
			lives = append(lives, r)
		}
	}
	for repo, deleted := range s.Deleted {
		if match(pattern, repo) {
			lives = append(lives, deleted...)
		}
	}
	return lives
}

func (s *Site) hasTrash(project string) bool {
	return slices.ContainsFunc(s.allLives(project+"/**"), func(r *Repo) bool { return len(r.trashed()) > 0 })
}

// lives returns the repository of a name, and the deleted ones that the user can see, newest first.
func (s *Site) lives(user, repo string) []*Repo {
	lives := []*Repo{s.repo(repo)}
	for _, r := range slices.Backward(s.Deleted[repo]) {
		wasAdmin := s.can(user, "administer", "**")
		for name, rule := range r.Rules {
			interrupted := rule.Member && s.Rules[name] != rule
			wasAdmin = wasAdmin || (!interrupted && rule.grants(s.subject(user), "administer", repo, ""))
		}
		if wasAdmin && s.can(user, "administer", repo) {
			lives = append(lives, r)
		}
	}
	return lives
}

// postpone extends the deadlines of content that a restore from a backup has brought back after d.
func (s *Site) postpone(d time.Duration) {
	shift := func(until time.Duration) time.Duration { return s.deadline(until + d - s.world.Now) }
	for _, r := range s.allLives("**") {
		r.Until = shift(r.Until)
		for i, f := range r.History {
			r.History[i].Until = shift(f.Until)
		}
		for key, pin := range r.Pins {
			r.Pins[key] = Pin{pin.Image, shift(pin.Until)}
		}
	}
	for _, repo := range Repos {
		s.offerLayers(repo, layers)
	}
	s.recovered = s.world.Now
}

func listTrash(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "list", op.Repo) {
		return
	}
	p.Expect(Restorable)
	for _, r := range s.lives(op.User, op.Repo) {
		for _, f := range r.History {
			if f.Held && !s.repo(op.Repo).has(f) {
				p.Expect(Restorable, Reference(f.Tag, f.Image))
			}
		}
	}
	if s.Repos[op.Repo] == nil && len(p.values) == 0 {
		p.Tolerate(NotFound)
	}
}

// emptyTrash empties the trash of the pattern Repo. It fails if it skips a frozen repository, but still empties the others.
func emptyTrash(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "administer", op.Repo) {
		return
	}
	var emptied []*Repo
	for _, repo := range slices.Concat(keys(s.Repos), keys(s.Deleted)) {
		for _, r := range s.lives(op.User, repo) {
			switch {
			case !match(op.Repo, repo) || len(r.trashed()) == 0:
			case s.frozen(repo):
				p.Refuse(Frozen, Refused)
			default:
				emptied = append(emptied, r)
			}
		}
	}
	if len(emptied) == 0 && s.Repos[op.Repo] == nil {
		p.Tolerate(NotFound)
	}
	p.Attempt = func() {
		for _, r := range emptied {
			r.release(func(Former) bool { return true })
		}
	}
}
