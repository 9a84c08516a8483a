package meta

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxCovering limits the indexes above a platform whose signatures are considered before version 10; maxRelatives does
// from then on. A build that changes only its attestations adds an index. The first maxSearched are also searched for
// unverified signatures.
const maxCovering, maxSearched = 256, 16

// signatureInfo caches what is known about the signatures of one manifest.
type signatureInfo struct {
	digest Digest
	// verdicts are the verification results in the repository and in a promotion's source. Either may be nil.
	verdicts []*metav1.Verdict
	revoked  *metav1.Revocation
	// signatures are the manifest's signatures, valid once listed is set; cut means that there are more. above are the
	// indexes that contain the manifest, valid once found is set.
	signatures         []Digest
	above              []Digest
	listed, cut, found bool
	// contents is the result of checkContents, valid once descended is set.
	contents  Ruling
	descended bool
	// bySigner caches results by the signer's name.
	bySigner map[string]signerResult
}

// signerResult is whether one signer has validly signed one manifest.
type signerResult struct {
	standing Compliance
	reason   string
	wanted   []*metav1.Wanted
}

func (j *evaluator) signatureInfo(d Digest) *signatureInfo {
	if j.signatureInfos[d] == nil {
		s := &signatureInfo{
			digest: d, verdicts: []*metav1.Verdict{j.verdict(j.repository, d)}, bySigner: map[string]signerResult{}, revoked: j.imageRevoked(d),
		}
		if j.from != "" && j.from != j.repository {
			s.verdicts = append(s.verdicts, j.verdict(j.from, d))
		}
		if j.signatureInfos == nil {
			j.signatureInfos = map[Digest]*signatureInfo{}
		}
		j.signatureInfos[d] = s
	}
	return j.signatureInfos[d]
}

// imageRevoked returns the revocation of an image, or nil. Like signatureRevoked it also checks the source of a
// promotion: if the verification results of a repository count, so do its revocations.
func (j *evaluator) imageRevoked(d Digest) *metav1.Revocation {
	row := j.revoked(j.repository, metav1.Revoked_REVOKED_IMAGE, d.Bytes())
	if row == nil && j.from != "" {
		return j.revoked(j.from, metav1.Revoked_REVOKED_IMAGE, d.Bytes())
	}
	return row
}

func (j *evaluator) signatureRevoked(judgement *metav1.Judgement) *metav1.Revocation {
	row := j.revokedSignature(j.repository, judgement)
	if row == nil && j.from != "" {
		return j.revokedSignature(j.from, judgement)
	}
	return row
}

// checkContents returns an unmet ruling if an index contains a revoked manifest, or may hide one.
func (j *evaluator) checkContents(d Digest) Ruling {
	var all []Digest
	reason := ""
	switch {
	case j.pulling: // each platform is pulled and evaluated separately, provided that it is known to belong to the index
		if j.hasBody(d) && isIndex(j.manifest(j.repository, d)) {
			reason = j.unreadable(d)
		}
	case j.strict():
		all, reason = j.descendants(d)
	default:
		all = j.tree(d).all
	}
	for i := 1; i < len(all); i++ {
		if revocation := j.imageRevoked(all[i]); revocation != nil {
			return Ruling{Standing: Unmet, Revoked: true, Why: "in a manifest of this index, " + revocationReason(revocation)}
		}
	}
	if reason != "" {
		return Ruling{Standing: Unmet, Why: reason, incomplete: true}
	}
	return Ruling{}
}

// checkSignatures evaluates a signature policy for an image.
func (j *evaluator) checkSignatures(rule *metav1.Requirement, d Digest) Ruling {
	info := j.signatureInfo(d)
	if !info.descended {
		info.contents, info.descended = j.checkContents(d), true
	}
	if info.contents.Standing != Met {
		return info.contents
	}
	r := Ruling{Standing: Unmet}
	if rule.GetAll() {
		r.Standing = Met
	}
	var reasons []string
	for _, name := range rule.GetSigners() {
		w := j.signedBy(signerNamed(j.policy, name), d)
		if rule.GetAll() {
			r.Standing = max(r.Standing, w.standing)
		} else if r.Standing = min(r.Standing, w.standing); r.Standing == Met {
			break
		}
		if w.standing != Met {
			r.Signers, r.wanted = append(r.Signers, name), append(r.wanted, w.wanted...)
		}
		if w.standing == Unmet && !slices.Contains(reasons, w.reason) && len(reasons) < 3 {
			reasons = append(reasons, w.reason)
		}
	}
	if r.Standing == Met {
		return Ruling{}
	}
	signers, revocation := strings.Join(r.Signers, " or "), j.findRevocation(d)
	r.incomplete = j.strict() && j.mayMissRevocation(d)
	if rule.GetAll() {
		signers = strings.Join(r.Signers, " and ")
	}
	if r.Revoked = revocation != nil; r.Revoked && !slices.Contains(reasons, revocationReason(revocation)) {
		reasons = append(reasons, revocationReason(revocation))
	}
	switch r.Why = "its signature by " + signers + " is not verified yet"; {
	case r.Standing == Unmet, r.Revoked && len(r.wanted) == 0 && !j.pulling: // no verification could override the revocation
		r.Standing, r.Why, r.wanted = Unmet, fmt.Sprintf("it needs a signature by %s, and %s", signers, strings.Join(reasons, ", and ")), nil
	case r.Revoked:
		r.Why = revocationReason(revocation) + ", and " + r.Why
	}
	return r
}

func revocationReason(r *metav1.Revocation) string {
	return fmt.Sprintf("%s was revoked (%s)", RevokedName(r), r.GetReason())
}

// signedBy returns whether a signer has signed an image or an index that contains it.
func (j *evaluator) signedBy(s *metav1.Signer, d Digest) signerResult {
	own := j.signatureInfo(d)
	w := j.signerResult(s, own)
	if w.standing == Met || own.revoked != nil {
		return w
	}
	for i, index := range j.enclosingIndexes(own) {
		if i >= maxSearched && !j.signatureInfo(index).hasSeenSigner(s) {
			continue
		}
		switch above := j.signerResult(s, j.signatureInfo(index)); above.standing {
		case Met:
			return above
		case Pending:
			w = signerResult{standing: Pending, wanted: slices.Concat(w.wanted, above.wanted)}
		case Unmet:
		}
	}
	return w
}

// hasSeenSigner reports whether a verification result includes a signature by a signer, even one made with an earlier
// key.
func (s *signatureInfo) hasSeenSigner(signer *metav1.Signer) bool {
	return slices.ContainsFunc(s.verdicts, func(verdict *metav1.Verdict) bool {
		return slices.ContainsFunc(allJudgements(verdict), func(judgement *metav1.Judgement) bool {
			return bytes.Equal(judgement.GetSigner(), signer.GetId()) || judgement.GetSignerName() == signer.GetName()
		})
	})
}

// allJudgements returns the per-signature results of a verification, including those retained from earlier verifications.
func allJudgements(verdict *metav1.Verdict) []*metav1.Judgement {
	if len(verdict.GetFormer()) == 0 {
		return verdict.GetJudgements()
	}
	return slices.Concat(verdict.GetJudgements(), verdict.GetFormer())
}

// enclosingIndexes returns the indexes that contain a platform, nearest first.
func (j *evaluator) enclosingIndexes(s *signatureInfo) []Digest {
	if s.found {
		return s.above
	}
	all := []Digest{s.digest}
	if j.strict() {
		all = j.lineage(s.digest).all
	} else {
		for i := 0; i < len(all) && len(all) <= maxCovering; i++ {
			all = append(all, j.parents(j.repository, all[i], 1+maxCovering-len(all))...)
		}
	}
	if s.found = true; len(all) > 1 && !j.describesOtherImage(s.digest, j.manifest(j.repository, s.digest)) {
		s.above = all[1:]
	}
	return s.above
}

func (j *evaluator) signerResult(s *metav1.Signer, info *signatureInfo) signerResult {
	w, ok := info.bySigner[s.GetName()]
	if !ok {
		w = j.evaluateSigner(s, info)
		info.bySigner[s.GetName()] = w
	}
	return w
}

// evaluateSigner returns whether a signer has signed one manifest. A stored result counts only while its signature
// exists, and the outcome is Unmet only if all signatures were verified (META-19). A signature therefore counts again
// when it is restored from the trash with its image.
func (j *evaluator) evaluateSigner(s *metav1.Signer, info *signatureInfo) signerResult {
	switch {
	case info.revoked != nil:
		return signerResult{standing: Unmet, reason: revocationReason(info.revoked)}
	case !trustedIn(s, j.repository):
		return signerResult{standing: Unmet, reason: s.GetName() + " is not a trusted signer in this repository"}
	}
	reason, stale := "", make([]bool, len(info.verdicts))
	for i, verdict := range info.verdicts {
		stale[i] = slices.ContainsFunc(verdict.GetJudgements(), func(judgement *metav1.Judgement) bool { return outdated(judgement, j.now) })
		for _, judgement := range allJudgements(verdict) {
			if !bytes.Equal(judgement.GetSigner(), s.GetId()) || !j.isAttachedTo(j.repository, info.digest, Digest(judgement.GetManifest())) {
				continue
			}
			switch revocation := j.signatureRevoked(judgement); {
			case revocation != nil:
				reason = revocationReason(revocation)
			case !isValidSignature(judgement):
				reason = cmp.Or(reason, invalidSignatureReason(s, judgement))
			case !outdated(judgement, j.now):
				return signerResult{}
			}
		}
	}
	if !info.listed {
		info.signatures, info.cut = j.signatures(j.repository, info.digest)
		info.listed = true
	}
	switch w := j.findUnverified(s, info, stale); {
	case w.standing == Pending:
		return w
	case info.cut:
		reason = cmp.Or(reason, "it has too many referrers to verify: delete the ones that are not needed")
	case len(info.signatures) == 0:
		reason = "it has no signature"
	}
	return signerResult{standing: Unmet, reason: cmp.Or(reason, "its signatures are invalid or from other signers")}
}

func invalidSignatureReason(s *metav1.Signer, judgement *metav1.Judgement) string {
	if judgement.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED {
		return "that of " + s.GetName() + " has expired"
	}
	return "that of " + s.GetName() + " is not valid"
}

// findUnverified returns Pending if a signature has no current verification result for the signer.
func (j *evaluator) findUnverified(s *metav1.Signer, info *signatureInfo, stale []bool) (w signerResult) {
	for _, signature := range info.signatures {
		verified := false
		for i, verdict := range info.verdicts {
			verified = verified || !stale[i] && containsBytes(verdict.GetSigners(), s.GetId()) && containsBytes(verdict.GetSeen(), signature.Bytes())
		}
		want := &metav1.Wanted{Examination: metav1.Examination_EXAMINATION_SIGNATURES, Digest: info.digest.Bytes()}
		switch {
		case verified:
			continue
		case j.from != "" && j.manifest(j.from, info.digest) != nil && j.isAttachedTo(j.from, info.digest, signature):
			want.Repository = j.from
		case j.predatesCommand(info.digest):
			want.Repository = j.repository
		}
		w.standing = Pending
		if want.GetRepository() != "" && !slices.ContainsFunc(w.wanted, func(o *metav1.Wanted) bool { return o.GetRepository() == want.GetRepository() }) {
			w.wanted = append(w.wanted, want)
		}
	}
	return w
}

// findRevocation returns a revocation of an image, of an enclosing index, or of any current or former signature of them.
// It returns nil if there is none.
func (j *evaluator) findRevocation(d Digest) *metav1.Revocation {
	for _, each := range append([]Digest{d}, j.enclosingIndexes(j.signatureInfo(d))...) {
		info := j.signatureInfo(each)
		if info.revoked != nil {
			return info.revoked
		}
		for _, judgement := range allJudgements(info.verdicts[0]) {
			if len(judgement.GetSigner()) == 0 {
				continue
			}
			if revocation := j.signatureRevoked(judgement); revocation != nil {
				return revocation
			}
		}
	}
	return nil
}

// everSignedBy reports whether an image has ever had a valid signature by one of the named signers.
func (j *evaluator) everSignedBy(names []string, d Digest) bool {
	for _, each := range append([]Digest{d}, j.enclosingIndexes(j.signatureInfo(d))...) {
		for _, judgement := range allJudgements(j.signatureInfo(each).verdicts[0]) {
			if isValidSignature(judgement) && slices.Contains(names, judgement.GetSignerName()) {
				return true
			}
		}
	}
	return false
}
