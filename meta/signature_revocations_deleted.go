package meta

import (
	"bytes"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Another cluster's cache keeps serving an image that this cluster has deleted, unless a revocation applies to the image. A key can be
// revoked at any later time, so the signatures of a deleted image are kept for ever.
const rangeDeletedVerdict byte = 0x8a // name repository, digest -> Verdict with only former; name -> the deleted Alias

func (r *rows) hasRevokedSignature(repository string, signatures []*metav1.Judgement) bool {
	return slices.ContainsFunc(signatures, func(j *metav1.Judgement) bool { return r.revokedSignature(repository, j) != nil })
}

// keepSignatures records the signatures of a manifest that leaves its repository or the trash. It keeps only the fields that
// RevokedAndDeleted reads.
func (t *change) keepSignatures(repository string, d Digest, signatures []*metav1.Judgement) {
	if t.system.GetVersion() < version12 || len(signatures) == 0 {
		return
	}
	row := &metav1.Verdict{}
	for _, j := range signatures {
		kept := &metav1.Judgement{Signature: j.GetSignature(), Signer: j.GetSigner(), Result: j.GetResult(), Keys: j.GetKeys()}
		row.Former = append(row.Former, kept)
	}
	t.put(inRepository(nil, rangeDeletedVerdict, repository, d), row)
}

// signaturesOfDeleted returns the known signatures of a manifest that a repository has or had.
func (r *rows) signaturesOfDeleted(repository string, d Digest) []*metav1.Judgement {
	all := slices.Concat(r.held(r.life(repository), d).GetVouched(), formerSignatures(r.verdict(repository, d), nil))
	for _, former := range allRows[metav1.FormerLife](r, livesPrefix(repository)) {
		all = append(all, r.held(Life{repository, former.GetCreated().GetIndex()}, d).GetVouched()...)
	}
	for _, name := range append(r.formerNames(repository).GetAliases(), repository) {
		all = append(all, lookup[metav1.Verdict](r, inRepository(nil, rangeDeletedVerdict, name, d)).GetFormer()...)
	}
	return all
}

// RevokedAndDeleted reports whether a manifest that a repository no longer has was revoked, or fails a signature policy that denies
// pulls because a signature was revoked. The manifest's tags are unknown, so the policies of all tags apply. If the name is a deleted
// alias, the repository that it served is checked too.
func (v *View) RevokedAndDeleted(repository string, d Digest) (bool, error) {
	for range maxAliases {
		revoked, err := v.revokedUnderName(repository, d)
		alias := lookup[metav1.Alias](&v.rows, nameKey(nil, rangeDeletedVerdict, repository))
		if revoked || err != nil || alias == nil {
			return revoked, v.err
		}
		repository = v.Access().Resolve(alias.GetTarget())
	}
	return false, v.err
}

func (v *View) revokedUnderName(repository string, d Digest) (bool, error) {
	if v.revoked(repository, metav1.Revoked_REVOKED_IMAGE, d.Bytes()) != nil {
		return true, v.err
	}
	signatures := v.signaturesOfDeleted(repository, d)
	if !v.hasRevokedSignature(repository, signatures) {
		return false, v.err
	}
	effective := v.policyOf(repository)
	hasSigned := func(name string) bool {
		id := signerNamed(effective, name).GetId()
		return slices.ContainsFunc(signatures, func(j *metav1.Judgement) bool {
			return bytes.Equal(j.GetSigner(), id) && isValidSignature(j) && v.revokedSignature(repository, j) == nil
		})
	}
	for _, rule := range effective.GetRequirements() {
		missing := len(slices.DeleteFunc(slices.Clone(rule.GetSigners()), hasSigned))
		unmet := missing == len(rule.GetSigners()) || (rule.GetAll() && missing > 0)
		if unmet && rule.GetRefusePulls() && policy.Covers(rule.GetRepositories(), repository) {
			return true, v.err
		}
	}
	return false, v.err
}
