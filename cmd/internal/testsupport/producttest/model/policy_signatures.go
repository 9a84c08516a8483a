package model

import (
	"maps"
	"slices"
	"strings"
)

// SigningKeys has the names of the keys. The image KEY-IMAGE is a signature.
var SigningKeys = []string{"k1", "k2"}

func withSignatures(images map[string]Image) map[string]Image {
	for _, key := range SigningKeys {
		for _, image := range Taggable {
			images[key+"-"+image] = Image{Subject: image, Key: key}
		}
	}
	return images
}

// signaturesFeature also has the functions that both kinds of policy rules share.
func signaturesFeature() Feature {
	return Feature{
		Name: "signatures", Setup: addReaders,
		Kinds: []Kind{
			{Name: "push-signature", Weight: 4, Generate: func(g *Gen) Op {
				repo := g.repo()
				return Op{Kind: "push", Repo: repo, Image: g.key() + "-" + g.taggable(repo)}
			}},
			{Name: "set-signature-rule", Weight: 4, Predict: setPolicyRule, Generate: func(g *Gen) Op {
				return generatePolicyRule(g, g.key(), pick(g, "", "refuse", "refuse"))
			}},
			{Name: "revoke", Weight: 1, Predict: revoke, Generate: func(g *Gen) Op {
				repo := g.repo()
				return Op{Repo: pick(g, repo, g.pattern()), Name: pick(g, g.key(), g.taggable(repo), g.taggable(repo))}
			}},
			{Name: "unrevoke", Weight: 1, Predict: revoke, Generate: func(g *Gen) Op {
				pattern, name, _ := strings.Cut(prefer(g, keys(g.Site.Revocations), "** k1"), " ")
				return Op{Repo: pattern, Name: name}
			}},
			{Name: "release", Weight: 5, Workflow: release},
			{Name: "policy-status", Read: true, Predict: policyStatus},
		},
		Probes:     policyProbes,
		CheckWrite: checkPoliciesOnTag,
		CheckPull: func(s *Site, p *Prediction, op Op, image string) {
			s.checkPoliciesOnPull(p, op, s.repo(op.Repo), image)
		},
		DeleteProject: func(s *Site, project string) {
			deleteKeysOf(s.Policies, project)
			maps.DeleteFunc(s.Revocations, func(_, owner string) bool { return projectOf(owner) == project })
		},
	}
}

// release follows the pipeline of admin/policies.md: it pushes an image, signs it and promotes it. It may revoke a part in between.
func release(g *Gen) {
	from, to, tag, image := pick(g, Repos...), g.repo(), pick(g, Tags...), pick(g, Taggable...)
	rules := filter(g.Site.policyRules(to, tag), func(rule PolicyRule) bool { return rule.Key != "" })
	if len(rules) == 0 {
		g.some(50, "set-signature-rule")
		return
	}
	key := pick(g, rules...).Key
	g.emit(Op{Kind: "push", User: Operator, Repo: from, Image: image})
	g.emit(Op{Kind: "push", User: Operator, Repo: from, Image: key + "-" + image})
	if g.chance(40) {
		g.emit(Op{Kind: "revoke", User: Operator, Repo: pick(g, from, from, to), Name: prefer(g, withChildren(image), key)})
	}
	g.emit(Op{Kind: "promote", User: Operator, From: from, Image: image, Repo: to, Tag: tag})
}

func (g *Gen) key() string { return pick(g, SigningKeys[0], pick(g, SigningKeys...)) }

// taggable is like image, but returns no referrer.
func (g *Gen) taggable(repo string) string {
	return prefer(g, filter(Taggable, func(image string) bool { return g.Site.repo(repo).Manifests[image] }), Taggable...)
}

// revoke creates or deletes the revocation of the key or image Name in the pattern Repo.
func revoke(s *Site, p *Prediction, op Op) {
	if !s.authorizeCall(p, op.User, "administer", op.Repo) {
		return
	}
	key := op.Repo + " " + op.Name
	owner, exists := s.Revocations[key]
	if exists && !s.can(op.User, "administer", owner) {
		p.Refuse(OperatorSettings, Refused)
	}
	if op.Kind == "revoke" {
		p.Commit = func(Result) { s.Revocations[key] = s.scope(op.User, op.Repo) }
		return
	}
	if !exists {
		p.Refuse(Absent, NotFound)
	}
	p.Commit = func(Result) { delete(s.Revocations, key) }
}

// revoked reports whether one of the keys or images is revoked in one of the repositories.
func (s *Site) revoked(names []string, repos ...string) bool {
	for key := range s.Revocations {
		pattern, name, _ := strings.Cut(key, " ")
		if slices.Contains(names, name) && slices.ContainsFunc(repos, func(repo string) bool { return match(pattern, repo) }) {
			return true
		}
	}
	return false
}

// signed reports whether the manifests include a signature of the image, or of its index, that none of the repositories has revoked.
func (s *Site) signed(key, image string, manifests []string, repos ...string) bool {
	s.touch("signatures", repos[0], image)
	indexes := filter(keys(Images), func(index string) bool {
		exists := slices.Contains(manifests, index) || (len(repos) > 1 && s.repo(repos[1]).Manifests[index])
		return exists && slices.Contains(Images[index].Children, image)
	})
	valid := filter(indexes, func(index string) bool { return !s.revoked([]string{index}, repos...) })
	if s.revoked([]string{image, key}, repos...) || (len(indexes) > 0 && len(valid) == 0) {
		return false
	}
	return slices.ContainsFunc(manifests, func(whole string) bool {
		covers := slices.Contains(withChildren(whole), image)
		return covers && slices.Contains(manifests, key+"-"+whole) && !s.revoked([]string{whole}, repos...)
	})
}

// deletedIndexResult returns whether a platform without an index passes the revocations of its deleted indexes. The model is certain
// only while such an index is in the trash.
func (s *Site) deletedIndexResult(image string, manifests []string, repos ...string) (c compliance) {
	for _, index := range keys(Images) {
		switch {
		case !slices.Contains(Images[index].Children, image):
		case slices.Contains(manifests, index), len(repos) > 1 && s.repo(repos[1]).Manifests[index]:
			return met
		case !s.revoked([]string{index}, repos...):
		case slices.Contains(s.repo(repos[0]).trashed(), index):
			c = unmet
		default:
			c = max(c, undecided)
		}
	}
	return c
}

// signedForWrite evaluates a signature rule for a write, after which the repository has the given manifests.
func (s *Site) signedForWrite(key string, w Write, manifests []string) compliance {
	switch {
	case !s.signed(key, w.Image, manifests, w.Repo, w.From), s.revoked(Images[w.Image].Children, w.Repo, w.From):
		return unmet
	case s.signed(key, w.Image, keys(s.repo(w.Repo).Manifests), w.Repo, w.From),
		w.From != "" && slices.Contains(w.With, key+"-"+w.Image):
		return s.deletedIndexResult(w.Image, manifests, w.Repo, w.From)
	}
	return undecided // content that arrives together with its tag has not been verified
}

// revocationOf returns whether a rollback passes the revocations. The model does not track which signatures an image once had.
func (s *Site) revocationOf(key string, w Write) compliance {
	switch {
	case key == "":
		return met
	case s.revoked(withChildren(w.Image), w.Repo, w.From):
		return unmet
	case s.revoked(slices.Concat(SigningKeys, []string{"ab", "bc"}), w.Repo, w.From):
		return undecided
	}
	return met
}

// checkFormerTagsOnPull applies the signature rules of the former tags of a revoked image and its indexes.
func (s *Site) checkFormerTagsOnPull(p *Prediction, op Op, r *Repo, image string) {
	for _, rule := range s.Policies {
		if rule.Key != "" && s.isCache(op.Repo) && match(rule.Repos, op.Repo) { // a cached image may have had any tag
			p.require(min(undecided, s.revocationOf(rule.Key, Write{Repo: op.Repo, Image: image})), PolicyOnPull)
		}
	}
	for i, f := range slices.Concat(r.History, s.mergedTags) {
		if f.Tag == "" || !slices.Contains(withChildren(f.Image), image) {
			continue
		}
		for _, rule := range s.policyRules(op.Repo, f.Tag) {
			if rule.Key != "" && rule.RefusePulls && !s.exemptFromPolicies(op) {
				revoked := s.revocationOf(rule.Key, Write{Repo: op.Repo, Image: image})
				if i >= len(r.History) || !s.revoked([]string{image}, op.Repo) || (f.Image != image && !r.Manifests[f.Image]) {
					revoked = min(revoked, undecided)
				}
				p.require(min(revoked, s.evaluateForPull(rule, op.Repo, image, keys(r.Manifests))), PolicyOnPull)
			}
		}
	}
}
