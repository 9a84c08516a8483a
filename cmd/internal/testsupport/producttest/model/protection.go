package model

import (
	"maps"
	"slices"
	"strings"
)

// The promises of admin/immutable-tags.md and admin/projects.md.
const (
	TagProtection    Invariant = "nothing bypasses tag protection"
	OperatorSettings Invariant = "a project admin cannot undo a registry-wide admin's settings"
)

func protectionFeature() Feature {
	return Feature{
		Name: "protection",
		Kinds: []Kind{
			{Name: "set-protection", Weight: 3, Predict: setProtection, Generate: func(g *Gen) Op {
				op := protectionOwner(g)
				op.Tag, op.FromTag = g.tagPattern(), pick(g, "", "", "v2")
				op.Mode, op.Subject = pick(g, "move", "move", "delete", "both"), pick(g, "nobody", "nobody", "user:ann")
				return op
			}},
			{Name: "delete-protection", Weight: 1, Predict: setProtection, Generate: protectionOwner},
		},
		Reserved: func(s *Site, project string) bool {
			return s.anyProtection(func(r Protection) bool { return projectOf(r.Repos) == project && r.Owner == "**" })
		},
		DeleteProject: func(s *Site, project string) {
			maps.DeleteFunc(s.Protections, func(_ string, r Protection) bool { return projectOf(r.Repos) == project })
			maps.DeleteFunc(s.Tombstones, func(key, _ string) bool {
				repo, tag, _ := strings.Cut(key, ":")
				return projectOf(repo) == project && !s.immutable("", repo, tag)
			})
		},
	}
}

func protectionOwner(g *Gen) Op {
	project := g.project()
	return pick(g, Op{User: Operator, Name: "releases", Repo: pick(g, "**", g.pattern())},
		Op{Project: project, Name: "immutable", Repo: project + "/**"})
}

// Protection returns the protection that set-protection describes: only Subject may do Mode to Repo:Tag, except for FromTag.
func (op Op) Protection() Protection {
	r := Protection{Repos: op.Repo, Tags: op.Tag, ExceptTag: op.FromTag}
	if op.Mode != "delete" {
		r.Move = op.Subject
	}
	if op.Mode != "move" {
		r.Delete = op.Subject
	}
	return r
}

// setProtection sets or deletes the protection Name of Project, or of the operator's file if Project is empty.
func setProtection(s *Site, p *Prediction, op Op) {
	key := strings.TrimPrefix(op.Project+"/"+op.Name, "/")
	old, exists := s.Protections[key]
	if op.Project != "" && !s.administer(p, op.User, op.Project) {
		return
	}
	next := op.Protection()
	next.Owner = old.Owner
	if op.Kind == "set-protection" && op.Via == "" && next == old { // an unchanged protection keeps its owner
		return
	}
	if op.Kind == "delete-protection" {
		if !exists && op.Project != "" {
			p.Refuse(Absent, NotFound)
		}
		p.Commit = func(Result) {
			defer s.followProtections(op.User, maps.Clone(s.Protections))
			delete(s.Protections, key)
		}
	} else {
		p.Commit = func(Result) {
			defer s.followProtections(op.User, maps.Clone(s.Protections))
			next.Owner = s.scope(op.User, op.Repo)
			s.Protections[key] = next
			if op.Project != "" {
				s.Projects[op.Project] = true
			}
		}
	}
	if exists && !s.can(op.User, "administer", old.Owner) {
		p.Refuse(OperatorSettings, Refused)
	}
}

func (r Protection) covers(repo, tag string) bool {
	return match(r.Repos, repo) && match(r.Tags, tag) && tag != r.ExceptTag
}

func (s *Site) anyProtection(test func(Protection) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Protections)), test)
}

// immutable reports whether a protection forbids the user to move a tag. No protection has an exception for the empty user.
func (s *Site) immutable(user, repo, tag string) bool {
	return s.anyProtection(func(r Protection) bool { return r.covers(repo, tag) && r.Move != "" && r.Move != s.subject(user) })
}

// undeletable is like immutable for deletions.
func (s *Site) undeletable(user, repo, tag string) bool {
	return s.anyProtection(func(r Protection) bool { return r.covers(repo, tag) && r.Delete != "" && r.Delete != s.subject(user) })
}

// checkMove predicts an error if an immutable tag would get other content than it has or last had.
func (s *Site) checkMove(p *Prediction, user, repo, tag, image string) {
	if s.mayHaveTombstone(user, repo, tag, image) {
		p.Tolerate(Refused)
	}
	old := s.repo(repo).Tags[tag].Image
	if old == "" {
		old = s.Tombstones[repo+":"+tag]
	}
	if old == "" || !s.immutable(user, repo, tag) {
		return
	}
	s.touch("protection", repo, old)
	if old != image {
		s.touch("protection", repo, image)
		p.Refuse(TagProtection, Refused)
	}
}

// checkUnprotected predicts an error if a protection or the tags of an access rule forbid the user to delete a tag.
func (s *Site) checkUnprotected(p *Prediction, user, repo, tag string) {
	if user != "" && !s.canOnTag(user, "delete", repo, tag) {
		p.Refuse(Permissions, Refused)
	}
	if s.undeletable(user, repo, tag) {
		s.touch("protection", repo, s.repo(repo).Tags[tag].Image)
		p.Refuse(TagProtection, Refused)
	}
}
