package model

import (
	"maps"
	"slices"
	"time"
)

// Frozen is promised by runbooks/freeze.md.
const Frozen Invariant = "nothing changes a frozen repository"

// Freeze makes repositories read-only. Its key is "REPOS OWNER".
type Freeze struct {
	Repos, Owner string
	Until        time.Duration
}

func freezesFeature() Feature {
	return Feature{
		Name: "freezes",
		Kinds: []Kind{
			{Name: "freeze", Weight: 4, Predict: freeze, Generate: func(g *Gen) Op {
				return Op{Repo: g.freezePattern(), N: pick(g, 25, 60)}
			}},
			{Name: "unfreeze", Weight: 4, Predict: unfreeze, Generate: func(g *Gen) Op { return Op{Repo: g.freezePattern()} }},
			{Name: "list-freezes", Read: true, Predict: func(s *Site, p *Prediction, _ Op) { p.Expect(Frozen, keys(s.Freezes)...) }},
		},
		Probes:     func(*Site) []Op { return []Op{{Kind: "list-freezes", User: Operator}} },
		CheckWrite: func(s *Site, p *Prediction, w Write) { s.checkNotFrozen(p, w.Repo, w.Image) },
		Settle:     settleFreezes,
		DeleteProject: func(s *Site, project string) {
			maps.DeleteFunc(s.Freezes, func(_ string, f Freeze) bool { return projectOf(f.Repos) == project })
		},
	}
}

func settleFreezes(s *Site) {
	maps.DeleteFunc(s.Freezes, func(_ string, f Freeze) bool { return s.passed(f.Until) })
	for _, f := range s.Freezes {
		s.FrozenAt[f.Repos] = s.world.Now
	}
}

// freezePattern usually returns a pattern that is already frozen, so that the freezes of different admins meet.
func (g *Gen) freezePattern() string {
	var frozen []string
	for _, key := range keys(g.Site.Freezes) {
		frozen = append(frozen, g.Site.Freezes[key].Repos)
	}
	return prefer(g, frozen, g.pattern())
}

func (s *Site) frozen(repo string) bool {
	return slices.ContainsFunc(keys(s.Freezes), func(key string) bool { return match(s.Freezes[key].Repos, repo) })
}

func (s *Site) checkNotFrozen(p *Prediction, repo, image string) {
	if s.frozen(repo) {
		s.touch("freezes", repo, image)
		p.Refuse(Frozen, Refused)
	}
}

// freeze freezes the pattern Repo for N seconds.
func freeze(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", op.Repo)
	scope := s.scope(op.User, op.Repo)
	p.Commit = func(Result) {
		s.Freezes[op.Repo+" "+scope] = Freeze{op.Repo, scope, s.expiry(op)}
		s.FrozenAt[op.Repo] = s.world.Now
	}
}

// extendFrozenTrash keeps the trash from before the end of a freeze for another day, which is longer than any run.
// A rename can bring entries from the time of the freeze.
func (s *Site) extendFrozenTrash() {
	for pattern, at := range s.FrozenAt {
		for _, r := range s.allLives(pattern) {
			if r.Ended <= at && s.passed(r.Until) {
				r.Until += 24 * time.Hour
			}
			for i, f := range r.History {
				if f.Held && f.Ended <= at && s.passed(f.Until) {
					r.History[i].Until += 24 * time.Hour
				}
			}
		}
	}
}

// unfreeze ends the freeze of Repo that has the user's scope, or else those with narrower scopes.
func unfreeze(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "administer", op.Repo) {
		return
	}
	scope := s.scope(op.User, op.Repo)
	all := filter(keys(s.Freezes), func(key string) bool { return s.Freezes[key].Repos == op.Repo })
	ended := filter(all, func(key string) bool { return match(scope, s.Freezes[key].Owner) })
	switch own := op.Repo + " " + scope; {
	case len(all) == 0:
		p.Refuse(Absent, NotFound, Refused)
	case len(ended) == 0:
		p.Refuse(OperatorSettings, Refused)
	case slices.Contains(ended, own):
		ended = []string{own}
	}
	p.Commit = func(Result) {
		maps.DeleteFunc(s.Freezes, func(key string, _ Freeze) bool { return slices.Contains(ended, key) })
	}
}
