package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// keepNeededImages keeps the last tag of each image that a former tag or a platform's tag needs. Without that tag, no later run would
// delete the image.
func (r Retention) keepNeededImages(s *throttledScan, rules []*metav1.RetentionRule, tags []*retention.Tag) {
	hasPolicies := r.v.HasVerdictRules(s.repository)
	// A single rule without delete_replaced has decided already.
	usesFormerTags := len(rules) > 1 || slices.ContainsFunc(rules, deletesReplaced) ||
		len(r.v.rules.Protections(cmp.Or(r.newName, s.repository), "")) > 0
	var hadOtherTags map[Digest]bool
	if usesFormerTags && !r.once && !isCached(r.v.repository(s.repository)) {
		hadOtherTags = s.imagesWithFormerTags()
	}
	if !hasPolicies {
		tags = slices.DeleteFunc(slices.Clone(tags), func(t *retention.Tag) bool { return !hadOtherTags[Digest(t.Image)] })
	}
	removed, keptImages := map[string]bool{}, map[string]bool{}
	for _, t := range tags {
		removed[t.Name] = t.Remove
		keptImages[t.Image] = keptImages[t.Image] || !t.Remove
	}
	for _, t := range tags {
		if keptImages[t.Image] || !s.step() {
			continue
		}
		if hadOtherTags[Digest(t.Image)] {
			t.Verdict = r.formerTagVerdict(s.repository, rules, t)
		}
		if t.Remove && hasPolicies {
			if reason := r.v.signsPlatform(s.repository, Digest(t.Image), removed); reason != "" {
				t.Verdict = retention.Verdict{Reason: reason}
			}
		}
		keptImages[t.Image] = !t.Remove
	}
}

// imagesWithFormerTags returns the images that have lost a tag. One scan costs much less than a lookup for each tag.
func (s *throttledScan) imagesWithFormerTags() map[Digest]bool {
	images, prefix := map[Digest]bool{}, s.r.life(s.repository).key(rangeFormerTag, "")
	s.r.scan(prefix, nil, func(key, _ []byte) bool {
		d, _ := cutDigest(key[len(prefix):])
		images[d] = true
		return s.step()
	})
	return images
}

// formerTagVerdict applies the protections and rules of the tags that have moved away from a tag's image, as replacedVerdict does.
func (r Retention) formerTagVerdict(repository string, rules []*metav1.RetentionRule, t *retention.Tag) retention.Verdict {
	verdict, d, now := t.Verdict, Digest(t.Image), r.v.ClusterTime()
	for _, v := range r.v.formerTags(r.v.life(repository), d) {
		if v.GetEnding() != metav1.Ending_ENDING_MOVED {
			continue
		}
		reason := "its image had the tag " + v.Tag
		if protection := deletionProtection(r.v.rules, cmp.Or(r.newName, repository), v.Tag); protection != "" {
			return retention.Verdict{Rule: protection, Reason: reason + ", which is protected from deletion"}
		}
		age := now - v.GetEnded().GetClusterTime() - r.v.skippedSince(v.GetEnded().GetIndex())
		for _, rule := range rules {
			period := max(rule.GetDeleteReplaced(), rule.GetKeepPulled())
			if period == 0 || !retention.Names(rule, v.Tag) {
				continue
			}
			if age < rule.GetDeleteReplaced() || r.v.usedWithin(repository, d, now, period) {
				reason += ", and was replaced or pulled within " + units.Duration(period)
				return retention.Verdict{Rule: rule.GetName(), Reason: reason}
			}
			verdict.Unpulled = true
		}
	}
	return verdict
}

// signsPlatform returns a message if d is a signed index, and a signature policy applies to a tag of one of its platforms. It ignores the
// removed tags.
func (v *View) signsPlatform(repository string, d Digest, removed map[string]bool) string {
	_, all := v.leaves(repository, d)
	for _, platform := range all[1:] {
		for _, tag := range v.tagsOf(repository, platform, maxWalk) {
			needsSignature := func(rule admissionRule) bool {
				_, signatures := rule.(*metav1.Requirement)
				return signatures && appliesToTag(rule, tag)
			}
			if removed[tag] || !slices.ContainsFunc(admissionRules(v.policyOf(repository), v.system, repository), needsSignature) {
				continue
			}
			if signatures, _ := v.signatures(repository, d); len(signatures) > 0 {
				return "its signature covers the tag " + tag
			}
		}
	}
	return ""
}
