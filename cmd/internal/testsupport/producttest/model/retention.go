package model

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// Retained is promised by admin/retention.md and reference/retention-rules.md.
const Retained Invariant = "retention deletes exactly the tags that both the plan and the current rules select"

// RetentionRule keeps its tags, deletes them, deletes all but the newest N, or deletes them after N seconds, as Mode says.
type RetentionRule struct {
	Repos, Tags, Mode string
	N                 int
	RegistryWide      bool // in the registry-wide file
}

// plan is a saved retention plan.
type plan struct {
	made time.Duration
	tags []string // REPOSITORY:TAG
}

func retentionFeature() Feature {
	return Feature{
		Name: "retention",
		Setup: func(g *Gen) []Op {
			op := generateRetention(g)
			op.Kind, op.User = "set-retention", Operator
			return []Op{op}
		},
		Kinds: []Kind{
			{Name: "set-retention", Weight: 3, Predict: setRetention, Generate: generateRetention},
			{Name: "plan-retention", Weight: 2, Read: true, Predict: planRetention, Generate: inProject},
			{Name: "run-retention", Weight: 4, Predict: runRetention, Generate: withMode(inProject, "", "saved")},
			{Name: "undo-retention", Weight: 2, Predict: undoRetention, Generate: func(g *Gen) Op {
				return Op{Repo: prefer(g, keys(g.Site.runs), Repos...), Mode: pick(g, "", "overwrite")}
			}},
			{Name: "list-retention", Read: true, Predict: func(s *Site, p *Prediction, _ Op) {
				p.Expect(OperatorSettings, keys(s.Retention)...)
			}},
		},
		Probes: func(*Site) []Op { return []Op{{Kind: "list-retention", User: Operator}} },
		Reserved: func(s *Site, project string) bool {
			return slices.ContainsFunc(keys(s.Retention), func(key string) bool {
				return projectOf(key) == project && s.Retention[key].RegistryWide
			})
		},
		DeleteProject: func(s *Site, project string) {
			maps.DeleteFunc(s.Retention, func(key string, _ RetentionRule) bool { return projectOf(key) == project })
		},
	}
}

func generateRetention(g *Gen) Op {
	project := g.project()
	op := Op{Project: project, Name: "cleanup", Repo: project + "/**", Mode: pick(g, "delete", "newest", "after")}
	if g.chance(35) {
		op = Op{User: Operator, Name: "shared", Repo: g.pattern(), Mode: pick(g, "keep", op.Mode)}
	}
	op.Tag, op.N = pick(g, "*", g.tagPattern()), map[string]int{"newest": 1, "after": 45}[op.Mode]
	return op
}

// setRetention replaces the rules of Project, or the registry-wide file if Project is empty, with one rule.
func setRetention(s *Site, p *Prediction, op Op) {
	key := projectOf(op.Repo) + "/" + op.Name
	rule := RetentionRule{op.Repo, op.Tag, op.Mode, op.N, op.Project == ""}
	replaced := func(_ string, r RetentionRule) bool { return r.RegistryWide }
	if op.Project != "" {
		if s.Retention[key] == rule && s.administersOnlyPart(op.User, op.Project) {
			return // The request repeats a rule of another admin, and changes nothing.
		}
		s.administer(p, op.User, op.Project)
		replaced = func(key string, r RetentionRule) bool {
			return projectOf(key) == op.Project && (!r.RegistryWide || s.can(op.User, "administer", "**"))
		}
	}
	p.Commit = func(Result) {
		maps.DeleteFunc(s.Retention, replaced)
		s.Retention[key] = rule
	}
}

// administersOnlyPart reports whether a user is an admin of a repository in a project, but not of the whole project.
func (s *Site) administersOnlyPart(user, project string) bool {
	administers := func(repo string) bool { return projectOf(repo) == project && s.can(user, "administer", repo) }
	return !administers(project+"/**") && slices.ContainsFunc(slices.Concat(Repos, s.reposOf(project)), administers)
}

// keeps reports whether a rule keeps a tag that it matches, and whether the model knows the dates well enough to be sure.
func (s *Site) keeps(rule RetentionRule, r *Repo, tag Tag) (keeps, sure bool) {
	switch rule.Mode {
	case "after":
		left := tag.Written + time.Duration(rule.N)*time.Second - s.world.Now
		return left > 0, left > stepTime || (left < -margin-s.world.downtime && tag.Written >= s.recovered)
	case "newest":
		newer := 0
		for name, other := range r.Tags {
			switch {
			case !match(rule.Tags, name) || other.Restored:
			case other.Copied:
				return false, false
			case other.Pushed > tag.Pushed:
				newer++
			}
		}
		return newer < rule.N, true
	}
	return rule.Mode == "keep", true
}

// expired reports whether the current rules may and must delete a tag.
func (s *Site) expired(repo, name string) (may, must bool) {
	r := s.Repos[repo]
	tag, allSure := r.Tags[name], true
	for _, rule := range s.Retention {
		if !match(rule.Repos, repo) || !match(rule.Tags, name) {
			continue
		}
		s.touch("retention", repo, tag.Image)
		keeps, sure := s.keeps(rule, r, tag)
		if tag.Restored || (keeps && sure) {
			return false, false
		}
		may, allSure = true, allSure && sure
	}
	if !may {
		return false, false
	}
	var deletion Prediction
	s.checkDeleteTag(&deletion, "", repo, name)
	return !deletion.Refused(), !deletion.Refused() && allSure && !s.mayNeedImage(repo, tag.Image)
}

// mayNeedImage reports whether a protected former tag or a tagged platform may keep the last tag of an image.
func (s *Site) mayNeedImage(repo, image string) bool {
	r := s.Repos[repo]
	for _, platform := range Images[image].Children {
		if tags := r.tagsOf(platform); len(tags) > 0 && len(s.policyRules(repo, tags...)) > 0 {
			return true
		}
	}
	return slices.ContainsFunc(r.History, func(f Former) bool { return f.Image == image && f.Tag != "" && s.undeletable("", repo, f.Tag) })
}

// expectExpired predicts the tags of a project that the rules delete, among those of a saved plan if there is one.
func (s *Site) expectExpired(p *Prediction, project string, saved *plan) {
	p.Expect(Retained)
	if len(s.reposOf(project)) == 0 {
		p.Tolerate(NotFound)
	}
	for _, repo := range s.reposOf(project) {
		for _, name := range keys(s.Repos[repo].Tags) {
			reference := repo + ":" + name
			if saved != nil && (!slices.Contains(saved.tags, reference) || s.Repos[repo].Tags[name].Written > saved.made) {
				continue
			}
			switch may, must := s.expired(repo, name); {
			case must:
				p.Expect(Retained, reference)
			case may:
				p.Allow(reference)
			}
		}
	}
}

func planRetention(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "review", op.Project+"/**") {
		s.expectExpired(p, op.Project, nil)
		p.Commit = func(r Result) { s.plans[op.Project] = &plan{s.world.Now, r.Values} }
	}
}

// runRetention runs the project's last plan if Mode is saved and there is one, and otherwise a new plan.
func runRetention(s *Site, p *Prediction, op Op) {
	var saved *plan
	if op.Mode == "saved" {
		saved = s.plans[op.Project]
	}
	if s.authorizeCall(p, op.User, "review", op.Project+"/**") {
		s.authorize(p, op.User, "administer", op.Project+"/**")
		s.expectExpired(p, op.Project, saved)
	}
	if saved != nil && saved.made < s.recovered {
		p.Refuse(Retained, Refused)
	}
	p.Commit = func(r Result) {
		for _, reference := range r.Values {
			repo, tag, _ := strings.Cut(reference, ":")
			image := s.Repos[repo].Tags[tag].Image
			s.pushLayers(repo, layersOf(keys(s.Repos[repo].Manifests))) // a running push may rely on those that lose their manifest
			s.deleteTag(repo, tag)
			s.deleteUnused(repo, image, false)
			s.runs[repo] = s.world.Now
		}
	}
}

// undoRetention restores the tags of the last run that deleted any in Repo.
func undoRetention(s *Site, p *Prediction, op Op) {
	from, values := s.findFormer(p, op, func(f Former) bool { return f.Tag != "" && f.Ended == s.runs[op.Repo] })
	s.restoreValues(p, op, from, values)
}
