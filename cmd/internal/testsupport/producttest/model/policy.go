package model

import (
	"maps"
	"slices"
)

// The promises of admin/policies.md.
const (
	PolicyOnTag  Invariant = "a tag moves only to an image that meets its policies, or rolls back"
	PolicyOnPull Invariant = "a policy that refuses pulls blocks every pull of an image that violates it"
	PolicyStatus Invariant = "the policy status lists exactly the tags that violate a policy"
)

// PolicyRule is a signature rule if it has a Key, and otherwise a vulnerability rule.
type PolicyRule struct {
	Repos, Tags                string
	Key, Severity              string
	RefusePulls, DenyUnscanned bool
	AllowPushes                bool
}

// compliance is whether an image meets a rule. It is undecided if it depends on a scan or verification that may have run.
type compliance int

const (
	met compliance = iota
	undecided
	unmet
)

// PolicyRule returns the rule for Repo:Tag that requires the key Name, or blocks the severity Name. Mode refuse blocks pulls, Mode deny
// blocks unscanned images, and Mode both does both. Role pusher makes a vulnerability rule allow all pushes.
func (op Op) PolicyRule() PolicyRule {
	rule := PolicyRule{Repos: op.Repo, Tags: op.Tag, RefusePulls: op.Mode == "refuse" || op.Mode == "both"}
	if op.Kind == "set-signature-rule" {
		rule.Key = op.Name
	} else {
		rule.Severity, rule.DenyUnscanned = op.Name, op.Mode == "deny" || op.Mode == "both"
		rule.AllowPushes = op.Role == "pusher"
	}
	return rule
}

func generatePolicyRule(g *Gen, name, mode string) Op {
	project := g.project()
	op := pick(g, Op{Repo: g.pattern()}, Op{Project: project, Repo: project + "/**"})
	if g.chance(20) {
		return Op{Project: op.Project}
	}
	op.Tag, op.Name, op.Mode = pick(g, "", "v*", "v*", "v1"), name, mode
	return op
}

// addReaders lets everybody pull, because policies do not block clients that may push.
func addReaders(*Gen) []Op {
	return []Op{{Kind: "set-visibility", User: Operator, Project: "team", Mode: "public"}}
}

// setPolicyRule replaces the rule of its kind in the policy of Project or of the registry. It deletes the rule if Repo is empty.
func setPolicyRule(s *Site, p *Prediction, op Op) {
	if op.Project == "" {
		s.authorizeCall(p, op.User, "administer", "**")
	} else {
		s.administer(p, op.User, op.Project)
	}
	p.Commit = func(Result) {
		key := op.Project + "/" + op.Kind
		s.Policies[key] = op.PolicyRule()
		if op.Repo == "" {
			delete(s.Policies, key)
		}
	}
}

func deleteKeysOf[V any](m map[string]V, project string) {
	maps.DeleteFunc(m, func(key string, _ V) bool { return projectOf(key) == project })
}

// policyRules returns the rules of a repository that have no tag pattern, or that match one of the tags.
func (s *Site) policyRules(repo string, tags ...string) (rules []PolicyRule) {
	for _, key := range keys(s.Policies) {
		rule := s.Policies[key]
		matches := rule.Tags == "" || slices.ContainsFunc(tags, func(tag string) bool { return match(rule.Tags, tag) })
		if projectOf(key) == "" && !rule.AllowPushes && s.OwnSource[projectOf(repo)] && s.isCache(repo) {
			rule.RefusePulls = true
		}
		if matches && match(rule.Repos, repo) {
			rules = append(rules, rule)
		}
	}
	return rules
}

// evaluate evaluates a rule for an image, if the repository has the given manifests.
func (s *Site) evaluate(rule PolicyRule, repo, image string, manifests []string) compliance {
	if rule.Key != "" && s.revoked(Images[image].Children, repo) {
		return unmet
	}
	return s.evaluateForPull(rule, repo, image, manifests)
}

// evaluateForPull ignores revoked platforms, whose pulls are checked separately, unless all are revoked.
func (s *Site) evaluateForPull(rule PolicyRule, repo, image string, manifests []string) compliance {
	platforms := Images[image].Children
	isValid := func(platform string) bool { return !s.revoked([]string{platform}, repo) }
	switch {
	case rule.Key == "":
		return s.scanResult(rule, repo, image)
	case !s.signed(rule.Key, image, manifests, repo), len(platforms) > 0 && !slices.ContainsFunc(platforms, isValid):
		return unmet
	case s.delaysVerifications():
		return max(undecided, s.deletedIndexResult(image, manifests, repo))
	}
	return s.deletedIndexResult(image, manifests, repo)
}

func (p *Prediction) require(c compliance, promise Invariant) {
	switch c {
	case met:
	case undecided:
		p.Tolerate(Refused, Unavailable)
	case unmet:
		p.Refuse(promise, Refused, Unavailable)
	}
}

func checkPoliciesOnTag(s *Site, p *Prediction, w Write) {
	r := s.repo(w.Repo)
	if w.Tag == "" || r.Tags[w.Tag].Image == w.Image {
		return
	}
	former := filter(r.History, func(f Former) bool {
		return f.Tag == w.Tag && f.Image == w.Image && !f.Unadmitted && !s.passed(f.Until)
	})
	held := slices.ContainsFunc(former, func(f Former) bool { return f.Held })
	if w.Via == "trash" && s.Repos[w.Repo] == nil { // the repository returns with its history
		held = true
	}
	manifests := slices.Concat(keys(r.Manifests), w.images(), w.concurrent)
	for _, rule := range s.policyRules(w.Repo, w.Tag) {
		if rule.AllowPushes {
			continue
		}
		c := s.evaluate(rule, w.Repo, w.Image, manifests)
		if rule.Key != "" {
			c = s.signedForWrite(rule.Key, w, manifests)
		} else if s.scanBlocksTag(rule, w.Repo, w.Image) {
			c = unmet
		}
		switch revoked := s.revocationOf(rule.Key, w); {
		case held:
			c = min(c, revoked)
		case len(former) > 0: // something else may have kept the purged image
			c = min(c, undecided)
		}
		p.require(c, PolicyOnTag)
	}
}

// exemptFromPolicies reports whether the user of a pull can push to its repository.
func (s *Site) exemptFromPolicies(op Op) bool {
	return s.can(op.User, "push", op.Repo) && !s.isCache(op.Repo)
}

// checkPoliciesOnPull checks each manifest that a pull requests, if the repository has the content r.
func (s *Site) checkPoliciesOnPull(p *Prediction, op Op, r *Repo, image string) {
	if Images[image].Subject != "" {
		return
	}
	tags := []string{op.Tag}
	if op.Tag == "" || op.Mode == "head" {
		for _, whole := range append(r.parents(image), image) {
			tags = append(tags, r.tagsOf(whole)...)
		}
	}
	for _, rule := range s.policyRules(op.Repo, tags...) {
		if rule.RefusePulls && !s.exemptFromPolicies(op) {
			if op.Mode == "manifest" && len(Images[image].Children) > 0 {
				rule.DenyUnscanned = false // an unscanned platform need only block its own pull
			}
			p.require(s.evaluateForPull(rule, op.Repo, image, keys(r.Manifests)), PolicyOnPull)
		}
	}
	if op.Tag == "" || op.Mode == "head" {
		s.checkFormerTagsOnPull(p, op, r, image)
	}
	if op.Mode != "manifest" {
		for _, child := range Images[image].Children {
			s.checkPoliciesOnPull(p, Op{User: op.User, Repo: op.Repo}, r, child)
		}
	}
}

func policyProbes(s *Site) (ops []Op) {
	for _, repo := range keys(s.Repos) {
		if len(s.policyRules(repo, Tags...)) == 0 {
			continue
		}
		ops = append(ops, Op{Kind: "policy-status", User: Operator, Repo: repo})
		for _, image := range keys(s.Repos[repo].Manifests) {
			ops = append(ops, Op{Kind: "pull", User: Anonymous, Repo: repo, Image: image, Mode: "manifest"})
		}
	}
	return ops
}

// policyStatus lists the tags of Repo that violate a rule.
func policyStatus(s *Site, p *Prediction, op Op) {
	r := s.repo(op.Repo)
	p.Expect(PolicyStatus)
	for _, tag := range keys(r.Tags) {
		for _, rule := range s.policyRules(op.Repo, tag) {
			switch s.evaluate(rule, op.Repo, r.Tags[tag].Image, keys(r.Manifests)) {
			case met:
			case undecided:
				p.Allow(tag)
			case unmet:
				p.Expect(PolicyStatus, tag)
			}
		}
	}
}
