package meta

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Before cluster version 10, maxCovering limits the indexes above a platform whose signatures are considered; from then
// on maxRelatives does. There may be many, because each build that changes only its attestations adds an index. Only the
// first maxSearched of them are also searched for signatures that have not been verified.
const maxCovering, maxSearched = 256, 16

const (
	reasonUnsigned     = "it has no signature"
	reasonOtherSigners = "its signatures are invalid or from other signers"
)

// signatureInfo caches what is known about the signatures of one manifest.
type signatureInfo struct {
	digest Digest
	// verdicts are the verification results in the repository and in a promotion's source. Each may be nil.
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
	// revokedPlatforms is the result of platformsIfAllRevoked.
	revokedPlatforms []Digest
	// bySigner and withIndexes cache the results of evaluateSigner and evaluateLineage by the signer's name.
	bySigner, withIndexes map[string]signerResult
	// anyRevocation is the result of searchRevocation, valid once searched is set.
	anyRevocation *metav1.Revocation
	searched      bool
}

// signerResult is whether one signer has validly signed one manifest.
type signerResult struct {
	standing Compliance
	reason   string
	wanted   []*metav1.Wanted
}

func (ev *evaluator) signatureInfo(d Digest) *signatureInfo {
	if ev.signatureInfos[d] == nil {
		s := &signatureInfo{
			digest: d, verdicts: []*metav1.Verdict{ev.verdict(ev.repository, d)}, revoked: ev.imageRevoked(d),
			bySigner: map[string]signerResult{}, withIndexes: map[string]signerResult{},
		}
		if ev.from != "" && ev.from != ev.repository {
			s.verdicts = append(s.verdicts, ev.verdict(ev.from, d), ev.targetVerdict(ev.from, ev.repository, d))
		}
		if ev.signatureInfos == nil {
			ev.signatureInfos = map[Digest]*signatureInfo{}
		}
		ev.signatureInfos[d] = s
	}
	return ev.signatureInfos[d]
}

// revocationName returns the name whose revocations apply. Before version 12, a rename drops those of the old name.
func (ev *evaluator) revocationName() string {
	if ev.system.GetVersion() < version12 {
		return ev.ruleName()
	}
	return ev.repository
}

// imageRevoked returns the revocation of an image, or nil. Like signatureRevoked it also checks the source of a
// promotion: if the verification results of a repository count, so do its revocations.
func (ev *evaluator) imageRevoked(d Digest) *metav1.Revocation {
	row := ev.revoked(ev.revocationName(), metav1.Revoked_REVOKED_IMAGE, d.Bytes())
	if row == nil && ev.from != "" {
		return ev.revoked(ev.from, metav1.Revoked_REVOKED_IMAGE, d.Bytes())
	}
	return row
}

func (ev *evaluator) signatureRevoked(judgement *metav1.Judgement) *metav1.Revocation {
	row := ev.revokedSignature(ev.revocationName(), judgement)
	if row == nil && ev.from != "" {
		return ev.revokedSignature(ev.from, judgement)
	}
	return row
}

// checkContents returns an unmet ruling if an index contains a revoked manifest, or may hide one.
func (ev *evaluator) checkContents(d Digest) Ruling {
	var all []Digest
	reason := ""
	switch {
	case ev.pulling: // each platform is pulled and evaluated separately, provided that it is known to belong to the index
		all = append([]Digest{d}, ev.signatureInfo(d).revokedPlatforms...)
		if ev.hasBody(d) && isIndex(ev.manifest(ev.repository, d)) {
			reason = ev.unreadable(d)
		}
	case ev.strict():
		all, reason = ev.descendants(d)
	default:
		all = ev.tree(d).all
	}
	for i := 1; i < len(all); i++ {
		if revocation := ev.imageRevoked(all[i]); revocation != nil {
			return Ruling{Standing: Unmet, Revoked: true, Why: "in a manifest of this index, " + revocationReason(revocation)}
		}
	}
	if reason != "" {
		return Ruling{Standing: Unmet, Why: reason, incomplete: true}
	}
	return Ruling{}
}

// checkSignatures evaluates a signature policy for an image.
func (ev *evaluator) checkSignatures(rule *metav1.Requirement, d Digest) Ruling {
	info := ev.signatureInfo(d)
	if !info.descended {
		if ev.extendsRevocations() {
			info.revoked = cmp.Or(info.revoked, ev.indexRevocation(d))
			info.revokedPlatforms = ev.platformsIfAllRevoked(d)
		}
		info.contents, info.descended = ev.checkContents(d), true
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
		result := ev.signedBy(signerNamed(ev.policy, name), d)
		if rule.GetAll() {
			r.Standing = max(r.Standing, result.standing)
		} else {
			r.Standing = min(r.Standing, result.standing)
			if r.Standing == Met {
				break
			}
		}
		if result.standing != Met {
			r.Signers, r.wanted = append(r.Signers, name), append(r.wanted, result.wanted...)
		}
		if result.standing == Unmet && !slices.Contains(reasons, result.reason) && len(reasons) < 3 {
			reasons = append(reasons, result.reason)
		}
	}
	if r.Standing == Met {
		return Ruling{}
	}
	signers, revocation := strings.Join(r.Signers, " or "), ev.findRevocation(d)
	r.incomplete = ev.strict() && ev.mayMissRevocation(d)
	if rule.GetAll() {
		signers = strings.Join(r.Signers, " and ")
	}
	r.Revoked = revocation != nil
	if r.Revoked && !slices.Contains(reasons, revocationReason(revocation)) {
		reasons = append(reasons, revocationReason(revocation))
	}
	r.Why = "its signature by " + signers + " is not verified yet"
	switch {
	case r.Standing == Unmet, r.Revoked && len(r.wanted) == 0 && !ev.pulling: // no verification could override the revocation
		r.Standing = Unmet
		r.Why = fmt.Sprintf("it needs a signature by %s, and %s", signers, strings.Join(reasons, ", and "))
		r.wanted = nil
		r.brief = mainSignatureReason(signers, reasons, revocation)
		if rule.GetAll() && r.brief == reasonOtherSigners { // the other signatures may be valid and required too
			r.brief = "it needs a signature by " + signers
		}
	case r.Revoked:
		r.Why = revocationReason(revocation) + ", and " + r.Why
	}
	return r
}

// mainSignatureReason returns the most specific reason why an image lacks a valid signature. revocation may be nil.
func mainSignatureReason(signers string, reasons []string, revocation *metav1.Revocation) string {
	if revocation != nil {
		return revocationReason(revocation)
	}
	for _, reason := range reasons {
		if reason == reasonUnsigned {
			return reason + " by " + signers
		}
		if reason != reasonOtherSigners {
			return reason
		}
	}
	return reasonOtherSigners
}

func revocationReason(r *metav1.Revocation) string {
	return fmt.Sprintf("%s was revoked (%s)", RevokedName(r), r.GetReason())
}

// signedBy returns whether a signer has signed an image or an index that contains it.
func (ev *evaluator) signedBy(s *metav1.Signer, d Digest) signerResult {
	info := ev.signatureInfo(d)
	result, ok := info.withIndexes[s.GetName()]
	if !ok {
		result = ev.evaluateLineage(s, info)
		info.withIndexes[s.GetName()] = result
	}
	return result
}

func (ev *evaluator) evaluateLineage(s *metav1.Signer, info *signatureInfo) signerResult {
	result := ev.signerResult(s, info)
	if result.standing == Met || info.revoked != nil {
		return result
	}
	for i, index := range ev.enclosingIndexes(info) {
		if i >= maxSearched && !ev.signatureInfo(index).hasSeenSigner(s) {
			continue
		}
		switch indexResult := ev.signerResult(s, ev.signatureInfo(index)); indexResult.standing {
		case Met:
			return indexResult
		case Pending:
			result = signerResult{standing: Pending, wanted: slices.Concat(result.wanted, indexResult.wanted)}
		case Unmet:
		}
	}
	return result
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
func (ev *evaluator) enclosingIndexes(s *signatureInfo) []Digest {
	if s.found {
		return s.above
	}
	all := []Digest{s.digest}
	if ev.strict() {
		all = ev.lineage(s.digest).all
	} else {
		for i := 0; i < len(all) && len(all) <= maxCovering; i++ {
			all = append(all, ev.parents(ev.repository, all[i], 1+maxCovering-len(all))...)
		}
	}
	s.found = true
	if len(all) > 1 && !ev.describesOtherImage(s.digest, ev.manifest(ev.repository, s.digest)) {
		s.above = all[1:]
	}
	return s.above
}

func (ev *evaluator) signerResult(s *metav1.Signer, info *signatureInfo) signerResult {
	result, ok := info.bySigner[s.GetName()]
	if !ok {
		result = ev.evaluateSigner(s, info)
		info.bySigner[s.GetName()] = result
	}
	return result
}

// evaluateSigner returns whether a signer has signed one manifest. A stored result counts only while its signature
// exists, and the outcome is Unmet only if all signatures were verified (META-19). A signature therefore counts again
// when it is restored from the trash with its image.
func (ev *evaluator) evaluateSigner(s *metav1.Signer, info *signatureInfo) signerResult {
	switch {
	case info.revoked != nil:
		return signerResult{standing: Unmet, reason: revocationReason(info.revoked)}
	case !trustedIn(s, ev.ruleName()):
		return signerResult{standing: Unmet, reason: s.GetName() + " is not a trusted signer in this repository"}
	}
	reason, stale := "", make([]bool, len(info.verdicts))
	for i, verdict := range info.verdicts {
		stale[i] = slices.ContainsFunc(verdict.GetJudgements(), func(judgement *metav1.Judgement) bool {
			return outdated(judgement, ev.now)
		})
		for _, judgement := range allJudgements(verdict) {
			list := Digest(judgement.GetManifest())
			if !bytes.Equal(judgement.GetSigner(), s.GetId()) ||
				(!ev.isAttachedTo(ev.repository, info.digest, list) && !slices.Contains(ev.listsToMerge(info.digest), list)) {
				continue
			}
			switch revocation := ev.signatureRevoked(judgement); {
			case revocation != nil:
				reason = revocationReason(revocation)
			case !isValidSignature(judgement):
				reason = cmp.Or(reason, invalidSignatureReason(s, judgement))
			case !outdated(judgement, ev.now):
				return signerResult{}
			}
		}
	}
	if !info.listed {
		info.signatures, info.cut = ev.signatures(ev.repository, info.digest)
		info.signatures = append(info.signatures, ev.listsToMerge(info.digest)...)
		info.listed = true
	}
	switch result := ev.findUnverified(s, info, stale); {
	case result.standing == Pending:
		return result
	case info.cut:
		reason = cmp.Or(reason, "it has too many referrers to verify: delete the ones that are not needed")
	case len(info.signatures) == 0:
		reason = reasonUnsigned
	}
	return signerResult{standing: Unmet, reason: cmp.Or(reason, reasonOtherSigners)}
}

func invalidSignatureReason(s *metav1.Signer, judgement *metav1.Judgement) string {
	if judgement.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED {
		return "its signature by " + s.GetName() + " has expired"
	}
	return "its signature by " + s.GetName() + " is not valid"
}

// findUnverified returns Pending if a signature has no current verification result for the signer.
func (ev *evaluator) findUnverified(s *metav1.Signer, info *signatureInfo, stale []bool) (w signerResult) {
	for _, signature := range info.signatures {
		verified := false
		for i, verdict := range info.verdicts {
			verified = verified ||
				(!stale[i] && containsBytes(verdict.GetSigners(), s.GetId()) && containsBytes(verdict.GetSeen(), signature.Bytes()))
		}
		want := &metav1.Wanted{Examination: metav1.Examination_EXAMINATION_SIGNATURES, Digest: info.digest.Bytes()}
		switch {
		case verified:
			continue
		case ev.from != "" && ev.manifest(ev.from, info.digest) != nil && ev.isAttachedTo(ev.from, info.digest, signature):
			want.Repository, want.Project = ev.from, ev.targetProject(s)
		case ev.predatesCommand(info.digest):
			want.Repository = ev.repository
		}
		w.standing = Pending
		sameRepository := func(o *metav1.Wanted) bool { return o.GetRepository() == want.GetRepository() }
		if want.GetRepository() != "" && !slices.ContainsFunc(w.wanted, sameRepository) {
			w.wanted = append(w.wanted, want)
		}
	}
	return w
}

// findRevocation returns a revocation of an image, of an enclosing index, or of any current or former signature of them.
// It returns nil if there is none.
func (ev *evaluator) findRevocation(d Digest) *metav1.Revocation {
	info := ev.signatureInfo(d)
	if !info.searched {
		hasSigner := func(j *metav1.Judgement) bool { return len(j.GetSigner()) > 0 }
		info.anyRevocation, info.searched = ev.searchRevocation(d, hasSigner), true
	}
	return info.anyRevocation
}

// searchRevocation is like findRevocation, but checks only the selected signatures.
func (ev *evaluator) searchRevocation(d Digest, selected func(*metav1.Judgement) bool) *metav1.Revocation {
	for _, each := range append([]Digest{d}, ev.enclosingIndexes(ev.signatureInfo(d))...) {
		info := ev.signatureInfo(each)
		if info.revoked != nil {
			return info.revoked
		}
		for _, judgement := range allJudgements(info.verdicts[0]) {
			if !selected(judgement) {
				continue
			}
			if revocation := ev.signatureRevoked(judgement); revocation != nil {
				return revocation
			}
		}
	}
	return ev.indexRevocation(d)
}

// everSignedBy reports whether an image has ever had a valid signature by one of the named signers.
func (ev *evaluator) everSignedBy(names []string, d Digest) bool {
	for _, each := range append([]Digest{d}, ev.enclosingIndexes(ev.signatureInfo(d))...) {
		for _, judgement := range allJudgements(ev.signatureInfo(each).verdicts[0]) {
			if isValidSignature(judgement) && slices.Contains(names, judgement.GetSignerName()) {
				return true
			}
		}
	}
	return false
}
