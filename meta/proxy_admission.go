package meta

import (
	"slices"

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
