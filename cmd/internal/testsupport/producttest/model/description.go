package model

import (
	"cmp"
	"slices"
)

// Described is promised by reference/repositories.md.
const Described Invariant = "a description stays with its repository, also in the trash, in a backup and under a new name"

func descriptionsFeature() Feature {
	return Feature{
		Name: "descriptions", FirstSeed: firstExtendedSeed,
		Setup: func(g *Gen) []Op {
			return []Op{
				g.firstPush(),
				{Kind: "describe", User: Operator, Repo: Repos[0], Name: "first"},
				{Kind: "delete-repo", User: Operator, Repo: Repos[0]},
				{Kind: "restore-repo", User: Operator, Repo: Repos[0]},
				{Kind: "restart", User: Operator},
			}
		},
		Kinds: []Kind{
			{Name: "describe", Weight: 8, Predict: describe, Generate: func(g *Gen) Op {
				return Op{Repo: g.repo(), Name: pick(g, "first", "second", "third")}
			}},
			{Name: "get-description", Weight: 1, Read: true, Needs: isCurrentName, Predict: getDescription, Generate: onRepo},
		},
		Amend: inheritDescription,
		Probes: func(s *Site) []Op {
			if !s.hasAccepted("describe") {
				return nil
			}
			return forEachRepo("get-description")
		},
		Settle: func(s *Site) {
			for repo, r := range s.Repos {
				for image := range r.Manifests {
					if r.Description != "" {
						s.touch("descriptions", repo, image)
					}
				}
			}
		},
	}
}

func isCurrentName(s *Site, op Op) bool { return s.Aliases[op.Repo] == "" }

// describe sets the description and the README of Repo to Name.
func describe(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "push", op.Repo) {
		return
	}
	if !s.canOnTag(op.User, "push", op.Repo, "*") {
		p.Refuse(Permissions, Refused)
	}
	s.checkExists(p, op.Repo)
	s.checkNotAlias(p, op.Repo)
	r := s.repo(op.Repo)
	s.checkNotFrozen(p, op.Repo, "")
	p.Commit = func(Result) { r.Description = op.Name }
}

// getDescription returns the description and the README.
func getDescription(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "list", op.Repo) {
		return
	}
	s.checkExists(p, op.Repo)
	r := s.repo(op.Repo)
	if len(r.mayInherit) == 0 {
		p.Expect(Described, r.Description)
		return
	}
	p.Expect(Described)
	p.Allow(r.mayInherit...)
	p.Commit = func(result Result) { r.Description, r.mayInherit = cmp.Or(result.Values...), nil }
}

// inheritDescription gives a new repository without texts those of a deleted repository that is restored into it. The manual
// leaves open whether a restore of single images counts, or a restore that adds nothing.
func inheritDescription(s *Site, p *Prediction, op Op) {
	r := s.Repos[op.Repo]
	restores := slices.Contains([]string{"restore-repo", "restore-tag", "restore-manifest", "undo-retention"}, op.Kind)
	if !restores || r == nil || r.Description != "" {
		return
	}
	lives, manifests, attempt := s.lives(op.User, op.Repo), len(r.Manifests), p.Attempt
	if attempt == nil { // there is nothing to restore
		return
	}
	deleted := s.Deleted[op.Repo]
	source := lastRestorable(deleted)
	p.Attempt = func() {
		attempt()
		for _, life := range lives {
			if life.Description != "" {
				r.mayInherit = append(r.mayInherit, "", life.Description)
			}
		}
	}
	p.afterCommit(func() {
		if op.Kind == "restore-repo" && len(r.Manifests) > manifests {
			r.Description, r.mayInherit = deleted[source].Description, nil
		}
	})
}
