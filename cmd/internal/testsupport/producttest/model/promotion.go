package model

import "slices"

func promotionFeature() Feature {
	return Feature{Name: "promotion", Kinds: []Kind{{Name: "promote", Weight: 10, Predict: promote, Generate: func(g *Gen) Op {
		from := prefer(g, keys(g.Site.Repos), Repos...)
		op := pick(g, Op{FromTag: g.tag(from)}, Op{Image: g.taggable(from)})
		op.From, op.Repo, op.Tag = from, pick(g, Repos...), pick(g, Tags...)
		return op
	}}}}
}

// promote tags the image FromTag or Image of From as Repo:Tag. See runbooks/promote.md.
func promote(s *Site, p *Prediction, op Op) {
	endRequest := s.requestBy(op.From) // An alias is no source, but the error reveals the new name to its readers.
	mayPull := s.authorizeCall(p, op.User, "pull", s.resolve(op.From))
	endRequest()
	if !mayPull || !s.authorize(p, op.User, "push", op.Repo) {
		return
	}
	source, image := s.repo(op.From), op.Image
	if op.FromTag != "" {
		image = source.Tags[op.FromTag].Image
	}
	if s.isCache(op.From) {
		pull := Op{Repo: op.From, Image: image}
		if image == "" {
			pull.Tag = op.FromTag
		}
		source, image = s.fetch(p, pull)
		s.allowUncached(p, pull, image)
		if s.frozen(op.Repo) { // the promotion is denied before the cache fetches anything
			p.Attempt, p.denied = nil, nil
		}
		if !s.online(op.From) && len(s.world.Sites[1].repo(op.From).closure(image)) > len(source.closure(image)) {
			p.Tolerate(NotFound, Refused, Unavailable) // the cache may know that a signature is missing
		}
	}
	if !source.Manifests[image] {
		p.Refuse(Absent, NotFound, Refused)
		return
	}
	if pull := (Op{User: op.User, Repo: op.From}); !s.exemptFromPolicies(pull) {
		s.checkPoliciesOnPull(p, pull, source, image)
	}
	w := Write{
		Via: "promotion", User: op.User, From: op.From, Repo: op.Repo, Tag: op.Tag, Image: image,
		With: slices.Concat(Images[image].Children, source.closure(image)),
	}
	s.checkWrite(p, w)
	p.Expect(Durable, image)
	p.Commit = func(Result) {
		s.touch("promotion", op.From, image)
		s.write(w)
	}
}
