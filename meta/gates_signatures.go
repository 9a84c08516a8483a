package meta

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxCovering limits the indexes above a platform whose signatures are considered before version 10; maxRelatives does from then
// on. A build that changes only its attestations adds an index. The first maxSearched are also searched for unverified signatures.
const maxCovering, maxSearched = 256, 16

// dossier is what is known of the signatures of one manifest.
type dossier struct {
	digest Digest
	// verdicts are of the repository and of a promotion's source; either may be nil.
	verdicts []*metav1.Verdict
	revoked  *metav1.Revocation
	// signatures are those that are there, once listed; cut if not all. above are the indexes that cover it, once found.
	signatures         []Digest
	above              []Digest
	listed, cut, found bool
	// contents is the result of checkContents, once descended.
	contents  Ruling
	descended bool
	// words are by the name of the signer.
	words map[string]word
}

// word is whether one signer vouches for one manifest.
type word struct {
	standing Compliance
	why      string
	wanted   []*metav1.Wanted
}

func (j *judging) dossier(d Digest) *dossier {
	if j.dossiers[d] == nil {
		s := &dossier{
			digest: d, verdicts: []*metav1.Verdict{j.verdict(j.repository, d)}, words: map[string]word{}, revoked: j.imageRevoked(d),
		}
		if j.from != "" && j.from != j.repository {
			s.verdicts = append(s.verdicts, j.verdict(j.from, d))
		}
		if j.dossiers == nil {
			j.dossiers = map[Digest]*dossier{}
		}
		j.dossiers[d] = s
	}
	return j.dossiers[d]
}

// imageRevoked and signatureRevoked heed the source of a promotion too: whose verdicts count, their revocations do.
func (j *judging) imageRevoked(d Digest) *metav1.Revocation {
	row := j.revoked(j.repository, metav1.Revoked_REVOKED_IMAGE, d.Bytes())
	if row == nil && j.from != "" {
		return j.revoked(j.from, metav1.Revoked_REVOKED_IMAGE, d.Bytes())
	}
	return row
}

func (j *judging) signatureRevoked(one *metav1.Judgement) *metav1.Revocation {
	row := j.revokedSignature(j.repository, one)
	if row == nil && j.from != "" {
		return j.revokedSignature(j.from, one)
	}
	return row
}

// checkContents returns an unmet ruling if an index contains a revoked manifest, or may hide one.
func (j *judging) checkContents(d Digest) Ruling {
	var all []Digest
	why := ""
	switch {
	case j.pulling: // each platform is pulled and evaluated separately, provided that it is known to belong to the index
		if j.hasBody(d) && isIndex(j.manifest(j.repository, d)) {
			why = j.unreadable(d)
		}
	case j.strict():
		all, why = j.descendants(d)
	default:
		all = j.tree(d).all
	}
	for i := 1; i < len(all); i++ {
		if revocation := j.imageRevoked(all[i]); revocation != nil {
			return Ruling{Standing: Unmet, Revoked: true, Why: "in a manifest of this index, " + revokedWhy(revocation)}
		}
	}
	if why != "" {
		return Ruling{Standing: Unmet, Why: why, incomplete: true}
	}
	return Ruling{}
}

// requirement judges the signatures of an image.
func (j *judging) requirement(rule *metav1.Requirement, d Digest) Ruling {
	on := j.dossier(d)
	if !on.descended {
		on.contents, on.descended = j.checkContents(d), true
	}
	if on.contents.Standing != Met {
		return on.contents
	}
	r := Ruling{Standing: Unmet}
	if rule.GetAll() {
		r.Standing = Met
	}
	var whys []string
	for _, name := range rule.GetSigners() {
		w := j.covered(signerNamed(j.policy, name), d)
		if rule.GetAll() {
			r.Standing = max(r.Standing, w.standing)
		} else if r.Standing = min(r.Standing, w.standing); r.Standing == Met {
			break
		}
		if w.standing != Met {
			r.Signers, r.wanted = append(r.Signers, name), append(r.wanted, w.wanted...)
		}
		if w.standing == Unmet && !slices.Contains(whys, w.why) && len(whys) < 3 {
			whys = append(whys, w.why)
		}
	}
	if r.Standing == Met {
		return Ruling{}
	}
	who, revocation := strings.Join(r.Signers, " or "), j.takenBack(d)
	r.incomplete = j.strict() && j.mayMissRevocation(d)
	if rule.GetAll() {
		who = strings.Join(r.Signers, " and ")
	}
	if r.Revoked = revocation != nil; r.Revoked && !slices.Contains(whys, revokedWhy(revocation)) {
		whys = append(whys, revokedWhy(revocation))
	}
	switch r.Why = "its signature by " + who + " is not verified yet"; {
	case r.Standing == Unmet, r.Revoked && len(r.wanted) == 0 && !j.pulling: // no examination could outweigh the revocation
		r.Standing, r.Why, r.wanted = Unmet, fmt.Sprintf("it needs a signature by %s, and %s", who, strings.Join(whys, ", and ")), nil
	case r.Revoked:
		r.Why = revokedWhy(revocation) + ", and " + r.Why
	}
	return r
}

func revokedWhy(r *metav1.Revocation) string {
	return fmt.Sprintf("%s was revoked (%s)", RevokedName(r), r.GetReason())
}

// covered is a signer's word on an image, or on an index that it is a platform of.
func (j *judging) covered(s *metav1.Signer, d Digest) word {
	own := j.dossier(d)
	w := j.word(s, own)
	if w.standing == Met || own.revoked != nil {
		return w
	}
	for i, index := range j.covering(own) {
		if i >= maxSearched && !j.dossier(index).knows(s) {
			continue
		}
		switch above := j.word(s, j.dossier(index)); above.standing {
		case Met:
			return above
		case Pending:
			w = word{standing: Pending, wanted: slices.Concat(w.wanted, above.wanted)}
		case Unmet:
		}
	}
	return w
}

// knows says whether a verdict has seen a signature of a signer, be it of an earlier key.
func (s *dossier) knows(signer *metav1.Signer) bool {
	return slices.ContainsFunc(s.verdicts, func(verdict *metav1.Verdict) bool {
		return slices.ContainsFunc(allJudgements(verdict), func(one *metav1.Judgement) bool {
			return bytes.Equal(one.GetSigner(), signer.GetId()) || one.GetSignerName() == signer.GetName()
		})
	})
}

// allJudgements are the judgements of a verdict, and those of earlier ones that it has kept.
func allJudgements(verdict *metav1.Verdict) []*metav1.Judgement {
	if len(verdict.GetFormer()) == 0 {
		return verdict.GetJudgements()
	}
	return slices.Concat(verdict.GetJudgements(), verdict.GetFormer())
}

// covering answers the indexes above a platform, the nearest first.
func (j *judging) covering(s *dossier) []Digest {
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
	if s.found = true; len(all) > 1 && !j.speaksOfAnother(s.digest, j.manifest(j.repository, s.digest)) {
		s.above = all[1:]
	}
	return s.above
}

func (j *judging) word(s *metav1.Signer, on *dossier) word {
	w, ok := on.words[s.GetName()]
	if !ok {
		w = j.hear(s, on)
		on.words[s.GetName()] = w
	}
	return w
}

// hear believes a judgement only while its signature is there, and says no only of signatures that were all examined (META-19). So what
// had vouched for an image does again when both come out of the trash.
func (j *judging) hear(s *metav1.Signer, on *dossier) word {
	switch {
	case on.revoked != nil:
		return word{standing: Unmet, why: revokedWhy(on.revoked)}
	case !vouchesIn(s, j.repository):
		return word{standing: Unmet, why: s.GetName() + " is not a trusted signer in this repository"}
	}
	why, stale := "", make([]bool, len(on.verdicts))
	for i, verdict := range on.verdicts {
		stale[i] = slices.ContainsFunc(verdict.GetJudgements(), func(one *metav1.Judgement) bool { return outdated(one, j.now) })
		for _, one := range allJudgements(verdict) {
			if !bytes.Equal(one.GetSigner(), s.GetId()) || !j.attached(j.repository, on.digest, Digest(one.GetManifest())) {
				continue
			}
			switch revocation := j.signatureRevoked(one); {
			case revocation != nil:
				why = revokedWhy(revocation)
			case !valid(one):
				why = cmp.Or(why, refusedWhy(s, one))
			case !outdated(one, j.now):
				return word{}
			}
		}
	}
	if !on.listed {
		on.signatures, on.cut = j.signatures(j.repository, on.digest)
		on.listed = true
	}
	switch w := j.unheard(s, on, stale); {
	case w.standing == Pending:
		return w
	case on.cut:
		why = cmp.Or(why, "it has too many referrers to verify: delete the ones that are not needed")
	case len(on.signatures) == 0:
		why = "it has no signature"
	}
	return word{standing: Unmet, why: cmp.Or(why, "its signatures are invalid or from other signers")}
}

func refusedWhy(s *metav1.Signer, one *metav1.Judgement) string {
	if one.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED {
		return "that of " + s.GetName() + " has expired"
	}
	return "that of " + s.GetName() + " is not valid"
}

// unheard is Pending if there is a signature that no verdict, but a stale one, has held against a signer.
func (j *judging) unheard(s *metav1.Signer, on *dossier, stale []bool) (w word) {
	for _, signature := range on.signatures {
		heard := false
		for i, verdict := range on.verdicts {
			heard = heard || !stale[i] && among(verdict.GetSigners(), s.GetId()) && among(verdict.GetSeen(), signature.Bytes())
		}
		want := &metav1.Wanted{Examination: metav1.Examination_EXAMINATION_SIGNATURES, Digest: on.digest.Bytes()}
		switch {
		case heard:
			continue
		case j.from != "" && j.manifest(j.from, on.digest) != nil && j.attached(j.from, on.digest, signature):
			want.Repository = j.from
		case j.stays(on.digest):
			want.Repository = j.repository
		}
		w.standing = Pending
		if want.GetRepository() != "" && !slices.ContainsFunc(w.wanted, func(o *metav1.Wanted) bool { return o.GetRepository() == want.GetRepository() }) {
			w.wanted = append(w.wanted, want)
		}
	}
	return w
}

// takenBack answers a revocation of anything that vouches or has vouched for an image, nil if there is none.
func (j *judging) takenBack(d Digest) *metav1.Revocation {
	for _, each := range append([]Digest{d}, j.covering(j.dossier(d))...) {
		on := j.dossier(each)
		if on.revoked != nil {
			return on.revoked
		}
		for _, one := range allJudgements(on.verdicts[0]) {
			if len(one.GetSigner()) == 0 {
				continue
			}
			if revocation := j.signatureRevoked(one); revocation != nil {
				return revocation
			}
		}
	}
	return nil
}

// known says whether a signer of one of these names has ever vouched for an image.
func (j *judging) known(names []string, d Digest) bool {
	for _, each := range append([]Digest{d}, j.covering(j.dossier(d))...) {
		for _, one := range allJudgements(j.dossier(each).verdicts[0]) {
			if valid(one) && slices.Contains(names, one.GetSignerName()) {
				return true
			}
		}
	}
	return false
}
