package model

import (
	"slices"
	"time"
)

// The promises of concepts/guarantees.md for layers.
const (
	LayersKept   Invariant = "storage has the layers that a manifest, the trash or gc.grace needs"
	LayersHidden Invariant = "a repository serves no layer that it has not needed within gc.grace"
	Repaired     Invariant = "pushing a lost layer repairs every repository"
)

var layers = []string{"base", "a", "b", "c", "sbom"}

// grace has the times until which a repository must and may have a layer that none of its manifests references.
type grace struct {
	must, may time.Duration
	// pushed is true if the layer awaits its manifest, which may follow after gc.grace.
	pushed bool
}

func collectionFeature() Feature {
	onLayer := func(g *Gen) Op { return Op{Repo: g.repo(), Name: pick(g, layers...)} }
	between := func(g *Gen) Op { return Op{Repo: g.repo(), From: g.repo(), Name: pick(g, layers...)} }
	return Feature{
		Name: "collection",
		Kinds: []Kind{
			{Name: "gc", Weight: 5, Predict: collect, Generate: func(*Gen) Op { return Op{} }},
			{Name: "upload", Weight: 1, Predict: upload, Generate: onLayer},
			{Name: "mount", Weight: 2, Predict: upload, Generate: between},
			{Name: "repair-layer", Weight: 1, Predict: repairLayer, Generate: between},
			{Name: "get-layer", Weight: 1, Read: true, Predict: getLayer, Generate: onLayer},
		},
		Probes: func(*Site) (ops []Op) {
			for _, op := range forEachRepo("get-layer") {
				for _, op.Name = range layers {
					ops = append(ops, op)
				}
			}
			return ops
		},
		Settle: func(s *Site) {
			for repo, r := range s.Repos {
				for _, layer := range layersOf(keys(r.Manifests)) {
					s.graces[repo+" "+layer] = grace{may: s.world.Now + GCGrace + margin}
				}
			}
			s.trackGarbage()
		},
	}
}

func timeFeature() Feature {
	return Feature{
		Name: "time", Always: true,
		Kinds: []Kind{
			{Name: "sleep", Weight: 3, Read: true, Predict: sleep, Generate: func(g *Gen) Op {
				return Op{User: Operator, N: pick(g, 20, 20, 70, 100)}
			}},
			{Name: "restart", Weight: 1, Predict: restart, Generate: func(*Gen) Op { return Op{User: Operator} }},
		},
	}
}

// offerLayers records that a repository may have layers for the next gc.grace.
func (s *Site) offerLayers(repo string, names []string) {
	for _, layer := range names {
		s.graces[repo+" "+layer] = grace{may: s.world.Now + GCGrace + margin, pushed: s.graces[repo+" "+layer].pushed}
	}
}

// pushLayers is like offerLayers, for the layers of a push.
func (s *Site) pushLayers(repo string, names []string) {
	for _, layer := range names {
		s.graces[repo+" "+layer] = grace{may: s.world.Now + GCGrace + margin, pushed: true}
	}
}

// checkLayer predicts an error if the repository cannot have a layer, and tolerates one if it need not.
func (s *Site) checkLayer(p *Prediction, repo, layer string, reason Invariant, outcome Outcome) {
	if s.isCache(repo) {
		s.fetchLayer(p, repo)
		return
	}
	switch g := s.graces[repo+" "+layer]; {
	case slices.Contains(layersOf(keys(s.repo(repo).Manifests)), layer), !s.passed(g.must):
	case g.pushed && reason == Complete:
		p.Tolerate(outcome)
	case g.may == 0 || s.passed(g.may+s.world.downtime):
		p.Refuse(reason, outcome)
	default:
		p.Tolerate(outcome)
	}
}

func getLayer(s *Site, p *Prediction, op Op) {
	defer s.requestBy(op.Repo)()
	op.Repo = s.resolve(op.Repo)
	if s.authorize(p, op.User, "pull", op.Repo) {
		s.checkLayer(p, op.Repo, op.Name, LayersHidden, NotFound)
		p.Expect(LayersKept)
	}
}

// upload uploads the configuration of Image or the layer Name, or mounts the layer from From.
// The outcome of a mount is NotFound if the registry starts an upload instead.
func upload(s *Site, p *Prediction, op Op) {
	if !s.authorize(p, op.User, "push", op.Repo) {
		return
	}
	s.checkNotFrozen(p, op.Repo, "")
	images, _ := s.used(projectOf(op.Repo))
	used, limit := layersOf(images), s.quota(projectOf(op.Repo)).Layers
	if limit > 0 && len(used) >= limit && !slices.Contains(used, op.Name) {
		p.Tolerate(Refused) // only the manifest must be rejected
	}
	if op.Kind == "mount" {
		s.checkMount(p, op)
	}
	p.Commit = func(Result) {
		s.Repos[op.Repo] = s.repo(op.Repo)
		s.graces[op.Repo+" "+op.Name] = grace{must: s.world.Now + GCGrace - margin, may: s.world.Now + GCGrace + margin, pushed: true}
	}
}

// checkMount predicts that a mount succeeds if From has the layer, and fails if no repository that the user can pull has it.
func (s *Site) checkMount(p *Prediction, op Op) {
	possible := false
	for _, repo := range Repos {
		var read Prediction
		getLayer(s, &read, Op{User: op.User, Repo: repo, Name: op.Name})
		if repo == op.From && len(read.failures) > 0 {
			p.Tolerate(NotFound)
		}
		possible = possible || !read.Refused()
	}
	if !possible {
		p.Refuse(LayersHidden, NotFound)
	}
}

// repairLayer loses the layer Name that From serves, pushes it to Repo, and reads it from From. Its value is the outcome of
// a read while the layer is lost.
func repairLayer(s *Site, p *Prediction, op Op) {
	getLayer(s, p, Op{User: op.User, Repo: op.From, Name: op.Name})
	upload(s, p, op)
	if s.isCache(op.From) { // a cache fetches a lost layer again
		p.Allow(string(OK), string(Unavailable), string(NotFound), string(Refused))
		p.Allow(Unrepaired(Unavailable), Unrepaired(NotFound), Unrepaired(Refused))
		return
	}
	if len(s.regions) > 1 || s.layout == WithReplica { // another store serves the layer
		p.Expect(Repaired, string(OK))
		if s.paused && s.layout == WithReplica { // the cluster does not own the primary store, and reports that it cannot repair it
			p.afterCommit(func() { s.world.Disrupted["replica-watch: repair the primary store"] = true })
		}
		return
	}
	if s.orphaned { // the cluster need not recognize the store, and then marks no layer as lost
		p.Expect(Repaired)
		p.Allow(string(NotFound), string(Unavailable), Unrepaired(Unavailable))
	} else {
		p.Expect(Repaired, string(NotFound))
	}
	p.Attempt = func() {
		s.pushLayers(op.Repo, []string{op.Name})
		s.garbage.untracked = append(s.garbage.untracked, op.Name) // the driver puts the lost file back
	}
}

// Unrepaired returns the further value of repair-layer if the last read fails.
func Unrepaired(outcome Outcome) string { return "after the push: " + string(outcome) }

func (s *Site) touchAll(feature string) {
	for repo, r := range s.Repos {
		for _, image := range slices.Concat(keys(r.Manifests), r.trashed()) {
			s.touch(feature, repo, image)
		}
	}
}

// sleep lets N seconds pass.
func sleep(s *Site, p *Prediction, op Op) {
	p.Commit = func(Result) { s.world.Now += op.Duration() }
}

func restart(s *Site, p *Prediction, _ Op) {
	p.Commit = func(Result) {
		s.world.downtime += GCGrace / 4 // the lag of the clock is lost
		s.touchAll("time")
	}
}
