package meta

import (
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pullsToDeny returns the digests of revoked images and the self tags whose pulls are denied only from version 12 on. It evaluates the
// pull in both versions. A pull by digest includes the rules of the image's tags.
func (v *View) pullsToDeny(now int64) (references []string) {
	upgraded := proto.CloneOf(v.system)
	upgraded.Version = version12
	hasRevocations := v.hasPrefix(prefixKey(nil, rangeRevocation))
	v.repositoriesUnder("", func(repository string, _ *metav1.Repository) bool {
		effective := v.policyOf(repository)
		rules := admissionRules(effective, v.system, repository)
		if !slices.ContainsFunc(rules, admissionRule.GetRefusePulls) {
			return true
		}
		isDenied := func(system *metav1.System, tag string, d Digest) bool {
			ev := v.evaluatorWith(effective, repository, now)
			ev.system = system
			return KindOf(ev.evaluatePull(rules, tag, d, nil).Refusal) == metav1.Kind_KIND_DENIED
		}
		changes := func(tag string, d Digest) bool { return isDenied(upgraded, tag, d) && !isDenied(v.system, tag, d) }
		v.eachDigestIn(repository, func(d Digest) bool {
			ev, selfTag := v.evaluatorWith(effective, repository, now), strings.Replace(d.String(), ":", "-", 1)
			isRevoked := hasRevocations && (ev.findRevocation(d) != nil || len(ev.platformsIfAllRevoked(d)) > 0)
			if isRevoked && changes("", d) {
				references = append(references, repository+"@"+d.String())
			} else if Digest(v.tag(repository, selfTag).GetDigest()) == d && changes(selfTag, d) {
				references = append(references, repository+":"+selfTag)
			}
			return true
		})
		return true
	})
	return references
}

// cachesWithRevocations returns the patterns of the caches in which revokedUnderFormerTag may deny an image that is not cached now.
func (v *View) cachesWithRevocations(int64) (patterns []string) {
	var revoked []string
	for _, r := range v.allRevocations(math.MaxInt) {
		revoked = append(revoked, r.GetRepositories())
	}
	for _, p := range v.proxiesUnder("") {
		pattern := p.GetRepositories()
		deniesSomeTags := func(r *metav1.Requirement) bool {
			return r.GetRefusePulls() && !appliesToTag(r, "") && mayOverlap(r.GetRepositories(), pattern)
		}
		if mayOverlap(revoked, pattern) && slices.ContainsFunc(v.policyOf(pattern).GetRequirements(), deniesSomeTags) {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}
