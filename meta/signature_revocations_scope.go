package meta

import (
	"bytes"
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 12 on, a revocation also applies to the platforms of an index, to an image whose tag has moved, and to replication.

// rangeRevokedChild keeps the rows of rangeChild for a deleted index, which may be revoked at any later time. A row is deleted with its
// child, unless the index is revoked by then. Like a revocation, it then outlives the repository.
const rangeRevokedChild byte = 0x8b // name repository, digest child, digest index -> nothing

// rangeRestoredTag has the former tags of a manifest that was restored into a reused name, whose history lacks them. A row is deleted
// with its manifest.
const rangeRestoredTag byte = 0x8c // name repository, digest, name tag -> nothing

// mayBeRevoked reports whether an index is revoked in some repository, or was part of a deleted index.
func (r *rows) mayBeRevoked(repository string, index Digest) bool {
	return len(r.revocations(metav1.Revoked_REVOKED_IMAGE, index.Bytes())) > 0 ||
		r.hasPrefix(inRepository(nil, rangeRevokedChild, repository, index))
}

// maxDeletedIndexes limits the rows of one child that no revocation needs yet, so that they cannot crowd out those that one needs.
const maxDeletedIndexes = 1000

// countDeletedIndexes counts the rows of a child in rangeRevokedChild, up to maxDeletedIndexes.
func (r *rows) countDeletedIndexes(repository string, child Digest) (n int) {
	r.scan(inRepository(nil, rangeRevokedChild, repository, child), nil, func(_, _ []byte) bool {
		n++
		return n < maxDeletedIndexes
	})
	return n
}

// keepChildren records the children of a manifest that leaves its repository or the trash.
func (t *change) keepChildren(l Life, d Digest, row *metav1.Manifest) {
	if t.system.GetVersion() < version12 || len(row.GetChildren()) == 0 {
		return
	}
	revoked := t.mayBeRevoked(l.Repository, d)
	for _, child := range row.GetChildren() {
		exists := t.has(inRepository(nil, rangeManifest, l.Repository, Digest(child))) || t.has(l.key(rangeHeld, Digest(child)))
		if revoked || (exists && t.countDeletedIndexes(l.Repository, Digest(child)) < maxDeletedIndexes) {
			t.putEmpty(inRange(rangeRevokedChild, childKey(nil, l.Repository, Digest(child), d)))
		}
	}
}

// forgetIndexes deletes the rows in rangeRevokedChild of a platform that is neither live nor in the trash any more. A nested index keeps
// its rows, because its platforms may remain. It also deletes the rows in rangeRestoredTag.
func (t *change) forgetIndexes(repository string, d Digest, row *metav1.Manifest) {
	if t.system.GetVersion() < version12 {
		return
	}
	for _, tag := range t.restoredTags(repository, d) {
		t.del(addName(inRepository(nil, rangeRestoredTag, repository, d), tag))
	}
	if len(row.GetChildren()) > 0 {
		return
	}
	prefix, n := inRepository(nil, rangeRevokedChild, repository, d), 0
	t.scan(prefix, nil, func(k, _ []byte) bool {
		t.forgetIndex(repository, k)
		n++
		return n < maxWalk
	})
}

// forgetIndex deletes a row in rangeRevokedChild, unless a revocation may need it.
func (t *change) forgetIndex(repository string, key []byte) {
	_, digests := cutName(key[1:])
	if _, index := cutDigest(digests); !t.mayBeRevoked(repository, Digest(index)) {
		t.buf.del(key)
	}
}

// deletedIndexes returns the deleted indexes that contained a manifest.
func (ev *evaluator) deletedIndexes(d Digest) []Digest {
	return walkRelatives(d, func(from Digest, n int) (indexes []Digest) {
		for _, repository := range slices.Compact([]string{ev.repository, cmp.Or(ev.from, ev.repository)}) {
			prefix := inRepository(nil, rangeRevokedChild, repository, from)
			ev.scan(prefix, nil, func(k, _ []byte) bool {
				indexes = append(indexes, Digest(k[len(prefix):]))
				return len(indexes) < n
			})
			indexes = append(indexes, ev.heldParents(ev.life(repository), from)...)
		}
		return indexes
	}).all[1:]
}

// extendsRevocations reports whether the checks of this file can deny anything.
func (ev *evaluator) extendsRevocations() bool {
	return ev.system.GetVersion() >= version12 && ev.hasPrefix(prefixKey(nil, rangeRevocation))
}

// indexRevocation returns a revocation if a manifest belongs only to revoked indexes, including those in the source of a promotion.
// A deleted index counts only if it is revoked.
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
		if len(indexes) == 0 {
			indexes = slices.DeleteFunc(ev.deletedIndexes(from), func(index Digest) bool { return ev.imageRevoked(index) == nil })
		}
		inOtherImage = inOtherImage || len(indexes) == 0
		return indexes
	})
	if inOtherImage {
		return nil
	}
	return revocation
}

// platformsIfAllRevoked returns the platforms of an index if all are revoked. The index is then denied, because a runtime with a local
// copy requests no platform.
func (ev *evaluator) platformsIfAllRevoked(index Digest) (platforms []Digest) {
	isRevoked := func(child []byte) bool { return ev.imageRevoked(Digest(child)) != nil }
	if !slices.ContainsFunc(ev.manifest(ev.repository, index).GetChildren(), isRevoked) {
		return nil
	}
	for _, child := range ev.annotatedManifest(index).Manifests {
		switch d, err := ParseDigest(child.Digest); {
		case err != nil:
			return nil
		case child.Annotations["vnd.docker.reference.digest"] != "", ev.isAttachment(d): // a cache may lack the attestation
		case isRevoked(d.Bytes()):
			platforms = append(platforms, d)
		default:
			return nil
		}
	}
	return platforms
}

// failsByRevocation reports whether an image with a revocation does not meet a signature policy.
func (ev *evaluator) failsByRevocation(rule admissionRule, d Digest) bool {
	requirement, ok := rule.(*metav1.Requirement)
	return ok && ev.checkSignatures(requirement, d).Revoked // rulingCache must have only the rules that apply
}

// revokedUnderFormerTag reports whether a revoked image fails a rule that selects a former tag of the image or of its indexes.
// In a pull-through cache, the image may have had any tag, because eviction ends its history. The same applies after an upgrade,
// until the history is indexed, and if the history of a deleted index may have expired.
func (ev *evaluator) revokedUnderFormerTag(rule admissionRule, d Digest) bool {
	requirement, ok := rule.(*metav1.Requirement)
	if !ok || !ev.extendsRevocations() {
		return false
	}
	inCache := isCached(ev.rows.repository(ev.repository))
	if inCache && ev.hadRevokedSignature(requirement, d) {
		return true
	}
	if ev.findRevocation(d) == nil && len(ev.platformsIfAllRevoked(d)) == 0 {
		return false
	}
	tags := append(ev.formerTagNames(ev.life(ev.repository), d), ev.restoredTags(ev.repository, d)...)
	tagsUnknown := inCache || lacksFormerTags(ev.system, ev.life(ev.repository)) || slices.Contains(tags, unknownTags) ||
		ev.mayLackIndexHistory(d)
	return ev.failsByRevocation(rule, d) && (appliesToAnyTag(rule, tags) || (tagsUnknown && ev.revokedForSigners(requirement, d)))
}

// mayLackIndexHistory reports whether a manifest was part of a deleted index, whose former tags may have expired.
func (ev *evaluator) mayLackIndexHistory(d Digest) bool {
	return ev.system.GetHistoryExpired() != nil && len(ev.deletedIndexes(d)) > 0
}

// hadRevokedSignature reports whether a manifest has a revoked signature by a signer of a rule, or had one before its eviction.
func (ev *evaluator) hadRevokedSignature(rule *metav1.Requirement, d Digest) bool {
	return slices.ContainsFunc(ev.signaturesOfDeleted(ev.repository, d), func(j *metav1.Judgement) bool {
		isSigner := func(name string) bool { return bytes.Equal(j.GetSigner(), signerNamed(ev.policy, name).GetId()) }
		return slices.ContainsFunc(rule.GetSigners(), isSigner) && ev.signatureRevoked(j) != nil
	})
}

// formerTagNames returns the former tags of a manifest and of its indexes in a life.
func (ev *evaluator) formerTagNames(l Life, d Digest) (tags []string) {
	for _, each := range slices.Concat(ev.lineage(d).all, ev.deletedIndexes(d)) {
		for _, v := range ev.formerTags(l, each) {
			tags = append(tags, v.Tag)
		}
	}
	return tags
}

// unknownTags is in rangeRestoredTag if a manifest was restored before its history was indexed. It is not a valid tag.
const unknownTags = "?"

// keepFormerTags fills rangeRestoredTag for a manifest that is restored from a deleted repository.
func (t *change) keepFormerTags(l Life, d Digest) {
	if t.system.GetVersion() < version12 {
		return
	}
	ev := &evaluator{rows: &t.rows, system: t.system, repository: l.Repository}
	tags := ev.formerTagNames(l, d)
	if lacksFormerTags(t.system, l) {
		tags = append(tags, unknownTags)
	}
	for _, tag := range tags {
		t.putEmpty(addName(inRepository(nil, rangeRestoredTag, l.Repository, d), tag))
	}
}

func (r *rows) restoredTags(repository string, d Digest) (tags []string) {
	prefix := inRepository(nil, rangeRestoredTag, repository, d)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		tag, _ := cutName(k[len(prefix):])
		tags = append(tags, tag)
		return true
	})
	return tags
}

// concernsRevocation reports whether a signature policy applies to a revoked image, or would reject it under another tag because of the
// revocation. A revoked signature does not concern a policy for other tags and other signers.
func (ev *evaluator) concernsRevocation(rule *metav1.Requirement, d Digest) bool {
	tags, cut := ev.tagsOfPull([]admissionRule{rule}, "", d)
	return cut || appliesToAnyTag(rule, tags) || ev.revokedUnderFormerTag(rule, d) || ev.revokedForSigners(rule, d)
}

// revokedForSigners reports whether an image that was checked is revoked, or its signature by a signer of a rule is.
func (ev *evaluator) revokedForSigners(rule *metav1.Requirement, d Digest) bool {
	isRequired := func(j *metav1.Judgement) bool { return slices.Contains(rule.GetSigners(), j.GetSignerName()) }
	return ev.signatureInfo(d).contents.Revoked || ev.searchRevocation(d, isRequired) != nil
}

// CheckNotRevoked returns KIND_DENIED if a revocation makes an image fail a signature policy of its repository at a wall time.
func (v *View) CheckNotRevoked(repository string, d Digest, now int64) error {
	ev := v.evaluator(repository, now)
	for _, rule := range admissionRules(ev.policy, v.system, repository) {
		requirement, ok := rule.(*metav1.Requirement)
		if ok && ev.extendsRevocations() && ev.failsByRevocation(rule, d) && ev.concernsRevocation(requirement, d) {
			return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT,
				"a revoked image is not replicated: replace, delete or exclude it (%s)", ev.ruling(rule, d))
		}
	}
	return v.err
}
