package model

import (
	"slices"
	"time"
)

// collected is promised by admin/garbage-collection.md.
const collected Invariant = "garbage collection keeps needed layers, and deletes the others after gc.grace and gc.delay"

// garbage tracks when garbage collection must delete each layer.
type garbage struct {
	needed    []string                 // by a manifest or the trash, after the previous step
	untracked []string                 // layers that may stay in storage for the rest of the run
	keptUntil map[string]time.Duration // the latest end of the grace period
	marked    map[string]time.Duration // the first collection after keptUntil
}

// trackGarbage extends the grace periods of the layers that were in use during the last step.
func (s *Site) trackGarbage() {
	g := &s.garbage
	var images []string
	for _, r := range s.allLives("**") {
		images = slices.Concat(images, keys(r.Manifests), r.trashed())
	}
	needed := layersOf(images)
	for _, layer := range slices.Concat(g.needed, needed) {
		g.keptUntil[layer] = s.world.Now + GCGrace + margin
	}
	g.needed = needed
	for _, layer := range layers {
		for _, repo := range Repos {
			g.keptUntil[layer] = max(g.keptUntil[layer], s.graces[repo+" "+layer].may)
			if s.graces[repo+" "+layer].pushed { // Other uploads keep it, and the model does not track open uploads.
				g.keptUntil[layer] = s.world.Now + GCGrace + margin
			}
		}
		if g.marked[layer] < g.keptUntil[layer] {
			delete(g.marked, layer)
		}
	}
	// The model does not track the layers of backups, of caches, or of uploads that a quota has interrupted.
	limited := slices.ContainsFunc(Projects, func(project string) bool { return s.quota(project).Layers > 0 })
	if s.backup != nil || s.layout != "" || len(s.Caches) > 0 || limited {
		g.untracked = slices.Clone(layers)
	}
}

// collect runs garbage collection. Its values are the layers that remain in storage, and the differences that verification finds.
func collect(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	g := &s.garbage
	p.Expect(collected, without(g.needed, g.untracked)...)
	p.Allow(g.untracked...)
	for _, layer := range layers {
		if g.marked[layer] == 0 || !s.passed(g.marked[layer]+GCDelay+margin+s.world.downtime) {
			p.Allow(layer)
		}
	}
	p.Commit = func(Result) {
		s.touchAll("collection")
		for _, layer := range layers {
			if g.marked[layer] == 0 && s.passed(g.keptUntil[layer]+s.world.downtime) {
				g.marked[layer] = s.world.Now
			}
		}
	}
}
