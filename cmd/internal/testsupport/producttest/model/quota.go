package model

import (
	"fmt"
	"slices"
)

// WithinQuota is promised by admin/quotas.md. No deletion consults a quota, so the model also predicts that quotas never block one.
const WithinQuota Invariant = "usage is exact, and no write exceeds a quota"

func quotasFeature() Feature {
	return Feature{
		Name: "quotas",
		Kinds: []Kind{
			{Name: "set-quota", Weight: 3, Predict: setQuota, Generate: generateQuota},
			{Name: "delete-quota", Weight: 1, Predict: deleteQuota, Generate: func(g *Gen) Op {
				return Op{Project: pick(g, "*", g.project())}
			}},
			{Name: "usage", Read: true, Predict: usage},
		},
		Probes: func(*Site) (ops []Op) {
			for _, project := range Projects {
				ops = append(ops, Op{Kind: "usage", User: Operator, Project: project})
			}
			return ops
		},
		CheckWrite: func(s *Site, p *Prediction, w Write) {
			if s.quota(projectOf(w.Repo)) != (Quota{}) {
				s.touch("quotas", w.Repo, w.Image)
			}
			sizeUnknown := w.sparse && s.quota(projectOf(w.Repo)).Layers > 0
			if (w.cached || !s.isCache(w.Repo)) && (sizeUnknown || s.usageUnknown(projectOf(w.Repo))) {
				p.Tolerate(Refused)
			} else if s.exceedsQuota(w) {
				p.Refuse(WithinQuota, Refused)
			}
		},
		DeleteProject: func(s *Site, project string) { delete(s.Quotas, project) },
	}
}

// generateQuota chooses a limit close to the usage.
func generateQuota(g *Gen) Op {
	project := g.project()
	images, tags := g.Site.used(project)
	op := pick(g, Op{Mode: "tags", N: tags}, Op{Mode: "layers", N: len(layersOf(images))})
	op.Project, op.N = pick(g, project, project, "*"), max(1, op.N+pick(g, -1, 0, 0, 1, 2))
	return op
}

// setQuota replaces the quota of Project with a limit of N tags or layers, as Mode says.
func setQuota(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	p.Commit = func(Result) {
		s.Quotas[op.Project] = map[string]Quota{"tags": {Tags: op.N}, "layers": {Layers: op.N}}[op.Mode]
	}
}

func deleteQuota(s *Site, p *Prediction, op Op) {
	if _, exists := s.Quotas[op.Project]; s.authorizeCall(p, op.User, "administer", "**") && !exists {
		p.Refuse(Absent, NotFound)
	}
	p.Commit = func(Result) { delete(s.Quotas, op.Project) }
}

func (s *Site) quota(project string) Quota {
	if q, exists := s.Quotas[project]; exists {
		return q
	}
	return s.Quotas["*"]
}

func (s *Site) used(project string) (images []string, tags int) {
	for _, repo := range s.reposOf(project) {
		images = append(images, keys(s.Repos[repo].Manifests)...)
		tags += len(s.Repos[repo].Tags)
	}
	return images, tags
}

func layersOf(images []string) (all []string) {
	for _, image := range images {
		all = append(all, without(Images[image].Layers, all)...)
	}
	return all
}

// exceedsQuota reports whether writes to one repository add tags or bytes beyond a limit. Only an index has no blob of its own.
func (s *Site) exceedsQuota(writes ...Write) bool {
	project := projectOf(writes[0].Repo)
	images, tags := s.used(project)
	var newImages []string
	newTags := 0
	for _, w := range writes {
		newImages = append(newImages, without(w.images(), images)...)
		if w.Tag != "" && s.repo(w.Repo).Tags[w.Tag].Image == "" {
			newTags++
		}
	}
	q := s.quota(project)
	addsBytes := slices.ContainsFunc(newImages, func(image string) bool { return len(Images[image].Children) == 0 })
	overBytes := q.Layers > 0 && addsBytes && len(layersOf(slices.Concat(images, newImages))) > q.Layers
	overTags := q.Tags > 0 && newTags > 0 && tags+newTags > q.Tags
	return overBytes || overTags
}

func usage(s *Site, p *Prediction, op Op) {
	images, tags := s.used(op.Project)
	var trashed []string
	for _, r := range s.allLives(op.Project + "/**") {
		trashed = append(trashed, r.trashed()...)
	}
	used := layersOf(images)
	p.Expect(WithinQuota, fmt.Sprint("tags=", tags), fmt.Sprint("layers=", len(used)),
		fmt.Sprint("trash=", len(without(layersOf(trashed), used))))
}
