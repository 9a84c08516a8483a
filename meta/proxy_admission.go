package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// LacksSignature reports whether an image does not meet a signature policy of its repository at a wall time.
func (p Proxies) LacksSignature(repository string, d Digest, now int64) (bool, error) {
	ev := p.v.evaluator(repository, now)
	ev.pulling = true
	lacks := slices.ContainsFunc(admissionRules(ev.policy, p.v.system, repository), func(rule admissionRule) bool {
		_, signatures := rule.(*metav1.Requirement)
		return signatures && ev.ruling(rule, d).Standing != Met
	})
	return lacks, p.v.err
}

// ScansPlatforms reports whether both a vulnerability policy and a scanner cover a repository.
func (p Proxies) ScansPlatforms(repository string) (bool, error) {
	rules := admissionRules(p.v.policyOf(repository), p.v.system, repository)
	scanners, err := p.v.ScannersOf(repository)
	return len(scanners) > 0 && slices.ContainsFunc(rules, func(rule admissionRule) bool {
		_, vulnerabilities := rule.(*metav1.Gate)
		return vulnerabilities
	}), err
}

// NeedsTagRecord reports whether a cache must record the digest of a tag before it serves the tag. That is the case if the tag is
// immutable, or if a rule that denies pulls selects it by name. It returns true if the rules cannot be read.
func (p Proxies) NeedsTagRecord(repository, tag string) bool {
	rules := admissionRules(p.v.policyOf(repository), p.v.system, repository)
	selected := slices.ContainsFunc(rules, func(r admissionRule) bool {
		return r.GetRefusePulls() && len(r.GetTags()) > 0 && appliesToTag(r, tag)
	})
	return selected || isMoveProtected(p.v.rules, repository, tag) || p.v.err != nil
}

// CheckTag returns KIND_IMMUTABLE if a cache may not serve the digest d for a tag, because the tag has or had other content.
func (p Proxies) CheckTag(repository, tag string, d Digest) error {
	return p.v.Access().Guard(p.v.rules.For(policy.Identity{}, nil), repository).SetTag(tag, d)
}

// Covers reports whether a pull-through cache covers a repository, or all repositories of a pattern.
func (p Proxies) Covers(repositories string) (bool, error) {
	covered := p.v.proxyOf(repositories) != nil
	return covered, p.v.err
}
