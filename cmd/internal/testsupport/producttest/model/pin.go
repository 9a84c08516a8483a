package model

import (
	"maps"
	"slices"
	"time"
)

// Pinned is promised by admin/trash.md.
const Pinned Invariant = "nothing deletes a pinned image"

// Pin keeps an image. Its key is "IMAGE SUBJECT".
type Pin struct {
	Image string
	Until time.Duration
}

func pinsFeature() Feature {
	return Feature{
		Name: "pins",
		Kinds: []Kind{
			{Name: "pin", Weight: 4, Predict: pin, Generate: func(g *Gen) Op {
				op := onImage(g)
				op.N = pick(g, 60, 3600)
				return op
			}},
			{Name: "unpin", Weight: 2, Predict: unpin, Generate: withMode(onImage, "", "all")},
			{Name: "list-pins", Read: true, Predict: listPins},
		},
		Probes: func(*Site) []Op { return []Op{{Kind: "list-pins", User: Operator}} },
		Settle: func(s *Site) {
			for _, r := range s.Repos {
				maps.DeleteFunc(r.Pins, func(_ string, pin Pin) bool { return s.passed(pin.Until) })
			}
		},
	}
}

// pinned reports whether an image or one of its platforms has a pin.
func (r *Repo) pinned(image string) bool {
	return slices.ContainsFunc(keys(r.Pins), func(key string) bool { return slices.Contains(withChildren(image), r.Pins[key].Image) })
}

func (s *Site) checkUnpinned(p *Prediction, repo, image string) {
	if s.repo(repo).pinned(image) {
		s.touch("pins", repo, image)
		p.Refuse(Pinned, Refused)
	}
}

// pin pins Image for N seconds.
func pin(s *Site, p *Prediction, op Op) {
	r := s.repo(op.Repo)
	if s.authorizeCall(p, op.User, "pin", op.Repo) && !r.Manifests[op.Image] {
		p.Refuse(Absent, NotFound)
	}
	p.Commit = func(Result) {
		r.Pins[op.Image+" "+s.subject(op.User)] = Pin{op.Image, s.expiry(op)}
		s.touchAs(op.User, "pins", op.Repo, op.Image)
	}
}

// unpin deletes the user's pin of Image, or with Mode all everyone's.
func unpin(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "pin", op.Repo) {
		return
	}
	r := s.repo(op.Repo)
	selected := func(key string) bool { return key == op.Image+" "+s.subject(op.User) }
	if op.Mode == "all" {
		s.authorize(p, op.User, "administer", op.Repo)
		if !s.authorizeCall(&Prediction{}, op.User, "pin", s.resolve(op.Repo)) { // an alias has the permissions of the new name
			p.Tolerate(Refused)
		}
		selected = func(key string) bool { return r.Pins[key].Image == op.Image }
	}
	if !slices.ContainsFunc(keys(r.Pins), selected) {
		p.Refuse(Absent, NotFound)
	}
	p.Commit = func(Result) { maps.DeleteFunc(r.Pins, func(key string, _ Pin) bool { return selected(key) }) }
}

func listPins(s *Site, p *Prediction, _ Op) {
	p.Expect(Pinned)
	for _, repo := range keys(s.Repos) {
		for _, key := range keys(s.Repos[repo].Pins) {
			p.Expect(Pinned, repo+"@"+key)
		}
	}
}
