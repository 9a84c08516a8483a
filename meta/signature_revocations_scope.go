package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 12 on, a revocation also applies to the platforms of an index, to an image whose tag has moved, and to replication.

// extendsRevocations reports whether the checks of this file can deny anything.
func (ev *evaluator) extendsRevocations() bool {
	return ev.system.GetVersion() >= version12 && ev.hasPrefix(prefixKey(nil, rangeRevocation))
}

// indexRevocation returns a revocation if a manifest belongs only to revoked indexes, including those in the source of a promotion.
func (ev *evaluator) indexRevocation(d Digest) (revocation *metav1.Revocation) {
	if !ev.extendsRevocations() {
		return nil
	}
	inOtherImage := false
	walkRelatives(d, func(from Digest, n int) []Digest {
		if row := ev.imageRevoked(from); row != nil {
			revocation = row
			return nil
		}
		indexes := ev.parents(ev.repository, from, n)
		if ev.from != "" {
			indexes = append(indexes, ev.parents(ev.from, from, n)...)
		}
		inOtherImage = inOtherImage || len(indexes) == 0
		return indexes
	})
	if inOtherImage {
		return nil
	}
	return revocation
}

// failsByRevocation reports whether an image with a revocation does not meet a signature policy.
func (ev *evaluator) failsByRevocation(rule admissionRule, d Digest) bool {
	requirement, ok := rule.(*metav1.Requirement)
	return ok && ev.checkSignatures(requirement, d).Revoked // rulingCache must have only the rules that apply
}

// revokedUnderFormerTag reports whether a revoked image fails a rule that selects a former tag of the image or of its indexes.
func (ev *evaluator) revokedUnderFormerTag(rule admissionRule, d Digest) bool {
	if !ev.extendsRevocations() || ev.findRevocation(d) == nil {
		return false
	}
	hadTag := slices.ContainsFunc(ev.lineage(d).all, func(each Digest) bool {
		return slices.ContainsFunc(ev.formerTags(ev.life(ev.repository), each), func(v Value) bool { return appliesToTag(rule, v.Tag) })
	})
	return hadTag && ev.failsByRevocation(rule, d)
}

// CheckNotRevoked returns KIND_DENIED if an image with a revocation fails any signature policy of its repository at a wall time.
func (v *View) CheckNotRevoked(repository string, d Digest, now int64) error {
	ev := v.evaluator(repository, now)
	for _, rule := range admissionRules(ev.policy, v.system, repository) {
		if ev.extendsRevocations() && ev.failsByRevocation(rule, d) {
			return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT,
				"a revoked image is not replicated: replace, delete or exclude it (%s)", ev.ruling(rule, d))
		}
	}
	return v.err
}
