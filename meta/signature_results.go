package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeVerdictPolicy byte = 0x80 // (single row) -> VerdictPolicy
	rangeVerdict       byte = 0x81 // name repository, digest -> Verdict
	rangeWanted        byte = 0x82 // byte examination, name repository, digest -> Wanted
	rangeRevocation    byte = 0x83 // byte kind, id -> Revocations
)

// verdictFeature declares the commands, key ranges and events of signature verification.
var verdictFeature = feature{
	commands: []commandSpec{
		command(version8, adminOfAll, (*txn).setVerdictPolicy),
		command(version10, maySetProjectPolicy, (*txn).setProjectPolicy),
		command(version8, nodesOnly, (*txn).putVerdict, ignoresFreeze),
		command(version8, nodesOnly, (*txn).wantExaminations),
		command(version8, maySetRevocation, (*txn).setRevocation),
	},
	ranges: []keyRange{
		{rangeVerdictPolicy, "verdict policy", restoreNewest}, // like access rules, policies must not be rolled back
		{rangeVerdict, "verdict", restoreKeep},                // identifies signers by their content, so it stays valid
		{rangeWanted, "wanted", restoreDrop},
		{rangeRevocation, "revocation", restoreNewest},
		{rangeProjectPolicy, "project policy", restoreNewest},
		{rangeProjectRules, "project policy rules", restoreNewest},
		{rangeProjectSigners, "project signers", restoreNewest},
		{rangeDeletedVerdict, "deleted verdict", restoreNewest},
		{rangeTargetVerdict, "target verdict", restoreKeep},
		{rangeRevokedChild, "revoked child", restoreKeep},
		{rangeRestoredTag, "restored tag", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_SET_VERDICT_POLICY: "verdict.apply",
		metav1.Action_ACTION_REVOKE_SIGNATURES:  "revocation.set",
		metav1.Action_ACTION_LIFT_REVOCATION:    "revocation.end",
	},
}

func maySetRevocation(t accounts, c *metav1.SetRevocation) error {
	return t.may(policy.Administer, c.GetRevocation().GetRepositories())
}

// A verification result (metav1.Verdict) lists the signature manifests and the signers that it covers. Nothing keeps it
// up to date. Readers compare it with the current signatures and signers, so it can be incomplete but never wrong
// (META-19).

// Limits of a verification result.
const (
	// MaxSignatures is the number of signature manifests of one image that are considered.
	MaxSignatures = 100
	// MaxJudgements limits the results for individual signatures in those manifests.
	MaxJudgements   = 400
	maxVerdictBytes = 512 << 10
	maxFormer       = 16
)

// signatureTypes are the prefixes of the artifact types of signatures. Sigstore bundles come last, because attestations
// have that type too and may be numerous.
var signatureTypes = []string{
	"application/vnd.cncf.notary.signature", "application/vnd.dev.cosign.artifact.sig.v1+json", "application/vnd.dev.sigstore.bundle",
}

// IsSignatureType reports whether a referrer of this artifact type may contain a signature.
func IsSignatureType(artifactType string) bool {
	return slices.ContainsFunc(signatureTypes, func(begin string) bool { return strings.HasPrefix(artifactType, begin) })
}

// cosignManifest returns the manifest under cosign's signature tag for an image, or "" if there is none.
func (r *rows) cosignManifest(repository string, d Digest) Digest {
	digits, ok := strings.CutPrefix(d.String(), "sha256:")
	if !ok {
		return ""
	}
	return Digest(r.tag(repository, "sha256-"+digits+".sig").GetDigest())
}

// signatures returns the signature manifests of an image. If there are too many, cut is true and it keeps the oldest and
// the newest, so that junk cannot hide a release's signature and signing again helps.
func (r *rows) signatures(repository string, d Digest) (all []Digest, cut bool) {
	tagged, prefix, read := r.cosignManifest(repository, d), inRepository(nil, rangeReferrer, repository, d), 0
	for _, begin := range signatureTypes {
		r.scan(append(bytes.Clone(prefix), begin...), nil, func(k, value []byte) bool {
			_, rest := cutName(k[len(prefix):])
			if row := (&metav1.Referrer{}); Digest(rest) != tagged && r.decode(k, value, row) && !isAttestation(row) {
				all = append(all, Digest(rest))
			}
			read++
			return read < maxStep
		})
	}
	cut = read >= maxStep || len(all) >= MaxSignatures
	if limit := MaxSignatures - 1; len(all) > limit {
		pushed := map[Digest]uint64{}
		for _, signature := range all {
			pushed[signature] = r.manifest(repository, signature).GetPushed().GetIndex()
		}
		slices.SortStableFunc(all, func(a, b Digest) int { return cmp.Compare(pushed[a], pushed[b]) })
		all = slices.Delete(all, limit/2, limit/2+len(all)-limit)
	}
	if tagged != "" {
		all = slices.Insert(all, 0, tagged)
	}
	return all, cut
}

func (r *rows) unsigned(repository string, d Digest) bool {
	all, _ := r.signatures(repository, d)
	return len(all) == 0
}

// isAttestation reports whether a bundle's annotations say that it is not a signature. A daily attestation must not
// invalidate the verification result.
func isAttestation(row *metav1.Referrer) bool {
	return slices.ContainsFunc(row.GetAnnotations(), func(a *metav1.Annotation) bool {
		return a.GetKey() == "dev.sigstore.bundle.predicateType" && a.GetValue() != "https://sigstore.dev/cosign/sign/v1"
	})
}

// isAttachedTo reports whether a signature manifest is attached to an image. It needs no scan.
func (r *rows) isAttachedTo(repository string, d, signature Digest) bool {
	row := r.manifest(repository, signature)
	return row != nil && (Digest(row.GetSubject()) == d || r.cosignManifest(repository, d) == signature)
}

// Signatures returns the manifests that a verification must cover: the one under cosign's tag, and the referrers with a
// signature's artifact type.
func (v *View) Signatures(repository string, d Digest) ([]Digest, error) {
	all, _ := v.signatures(repository, d)
	return all, v.err
}

func (r *rows) verdict(repository string, d Digest) *metav1.Verdict {
	return lookup[metav1.Verdict](r, inRepository(r.key[:0], rangeVerdict, repository, d))
}

// Verdict returns the signature verification result of a manifest, or nil if it has none.
func (v *View) Verdict(repository string, d Digest) (*metav1.Verdict, error) {
	return v.verdict(repository, d), v.err
}

// Examined reports whether a manifest's verification result is up to date, as of the wall time of the last log entry.
func (v *View) Examined(repository string, d Digest) (bool, error) {
	signers := v.policyOf(repository).GetSigners()
	if len(signers) == 0 {
		return true, v.err
	}
	row := v.verdict(repository, d)
	signatures, _ := v.signatures(repository, d)
	done := len(signatures) == len(row.GetSeen()) &&
		!slices.ContainsFunc(row.GetJudgements(), func(j *metav1.Judgement) bool { return outdated(j, v.WallTime()) })
	for _, signature := range signatures {
		done = done && containsBytes(row.GetSeen(), signature.Bytes())
	}
	for _, s := range signers {
		done = done && (len(signatures) == 0 || containsBytes(row.GetSigners(), s.GetId()))
	}
	return done, v.err
}

func containsBytes(all [][]byte, value []byte) bool {
	return slices.ContainsFunc(all, func(b []byte) bool { return bytes.Equal(b, value) })
}

func isValidSignature(j *metav1.Judgement) bool {
	return j.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_VALID
}

// outdated reports whether a signature must be verified again. An expired signature stays expired.
func outdated(j *metav1.Judgement, now int64) bool {
	return j.GetUntil() != 0 && now >= j.GetUntil() && j.GetResult() != metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED
}

// formerSignatures returns the results for signatures by known signers that are in old but not in next, newest first.
func formerSignatures(old, next *metav1.Verdict) (out []*metav1.Judgement) {
	for _, j := range allJudgements(old) {
		same := func(o *metav1.Judgement) bool {
			return len(o.GetSigner()) > 0 && o.GetSignerName() == j.GetSignerName() && bytes.Equal(o.GetSignature(), j.GetSignature())
		}
		if len(j.GetSigner()) > 0 && len(out) < maxFormer &&
			!slices.ContainsFunc(next.GetJudgements(), same) && !slices.ContainsFunc(out, same) {
			out = append(out, j)
		}
	}
	return out
}

func (t *change) putVerdict(c *metav1.PutVerdict) (*metav1.Result, error) {
	repository, d, row := c.GetRepository(), Digest(c.GetDigest()), &metav1.Verdict{}
	proto.Merge(row, c.GetVerdict())
	if len(row.GetSeen()) > MaxSignatures || len(row.GetJudgements()) > MaxJudgements || proto.Size(row) > maxVerdictBytes {
		return nil, tooLarge(metav1.Noun_NOUN_VERDICT,
			"verification result: got %d manifests, %d signatures and %d bytes; at most %d, %d and %d are accepted",
			len(row.GetSeen()), len(row.GetJudgements()), proto.Size(row), MaxSignatures, MaxJudgements, maxVerdictBytes)
	}
	if t.manifest(repository, d) == nil {
		return countResult(0, false), nil
	}
	key, signers := inRepository(nil, rangeVerdict, repository, d), t.policyOf(repository).GetSigners()
	if project := c.GetProject(); project != "" {
		if err := needsVersion(version10, t.system); err != nil {
			return nil, err
		}
		key, signers = targetVerdictKey(repository, d, project), t.projectRules(project).GetSigners()
	}
	for _, j := range row.GetJudgements() {
		for _, s := range signers {
			if bytes.Equal(s.GetId(), j.GetSigner()) {
				j.SignerName = s.GetName()
			}
		}
	}
	row.Examined, row.Former = t.stamp(), formerSignatures(lookup[metav1.Verdict](&t.rows, bytes.Clone(key)), row)
	t.put(key, row)
	t.updateRenameCopy(repository, d)
	request := wantedKey(metav1.Examination_EXAMINATION_SIGNATURES, repository, d)
	if wanted := (&metav1.Wanted{}); t.read(request, wanted) && wanted.GetProject() == c.GetProject() {
		t.del(request)
	}
	return countResult(1, false), nil
}

// delIfExists deletes a row if it exists. Unlike del, it does not affect the state hash otherwise.
func (t *change) delIfExists(key []byte) {
	if t.has(key) {
		t.del(key)
	}
}

// deleteVerdict deletes a manifest's verification result and its pending requests for verification and scans.
func (t *change) deleteVerdict(repository string, d Digest) {
	if t.system.GetVersion() >= version8 {
		t.delIfExists(inRepository(nil, rangeVerdict, repository, d))
		t.delIfExists(wantedKey(metav1.Examination_EXAMINATION_SIGNATURES, repository, d))
		t.delIfExists(wantedKey(metav1.Examination_EXAMINATION_SCAN, repository, d))
	}
	if t.system.GetVersion() >= version10 {
		t.deleteTargetVerdicts(repository, d)
	}
}

// restoreVerdict restores the record of former signatures for a manifest that returns from the trash.
func (t *change) restoreVerdict(repository string, d Digest) {
	if t.policyOf(repository) == nil {
		return
	}
	if former := t.held(t.life(repository), d).GetVouched(); len(former) > 0 {
		row := cmp.Or(t.verdict(repository, d), &metav1.Verdict{})
		row.Former = formerSignatures(&metav1.Verdict{Judgements: former, Former: row.GetFormer()}, row)
		t.put(inRepository(nil, rangeVerdict, repository, d), row)
	}
}

func wantedKey(e metav1.Examination, repository string, d Digest) []byte {
	return append(addName([]byte{rangeWanted, byte(e)}, repository), d...)
}

func (t *change) wantExaminations(c *metav1.WantExaminations) (*metav1.Result, error) {
	if err := checkLength("examinations", len(c.GetWanted())); err != nil {
		return nil, err
	}
	for _, w := range c.GetWanted() {
		e, repository, d := w.GetExamination(), w.GetRepository(), Digest(w.GetDigest())
		needed := e == metav1.Examination_EXAMINATION_SIGNATURES ||
			(e == metav1.Examination_EXAMINATION_SCAN && t.wantsScan(repository, d))
		if key := wantedKey(e, repository, d); needed && t.manifest(repository, d) != nil && !t.has(key) {
			t.put(key, &metav1.Wanted{Examination: e, Repository: repository, Digest: d.Bytes(), Asked: t.stamp(), Project: w.GetProject()})
		}
	}
	return nil, nil
}

// Wanted returns at most n requested verifications or scans that tag moves wait for, oldest first. If there are none, it
// costs one seek.
func (v *View) Wanted(e metav1.Examination, n int) ([]*metav1.Wanted, error) {
	all, _, err := list(&v.rows, []byte{rangeWanted, byte(e)}, nil, maxStep, func(rest, value []byte) (*metav1.Wanted, bool) {
		w := &metav1.Wanted{}
		return w, v.decode(rest, value, w)
	})
	slices.SortStableFunc(all, func(a, b *metav1.Wanted) int { return cmp.Compare(a.GetAsked().GetIndex(), b.GetAsked().GetIndex()) })
	return all[:min(n, len(all))], err
}

// Unasked returns the verifications and scans that a KIND_PENDING error from this View waits for, and that have not been
// requested yet.
func (v *View) Unasked(rejection *Error) (wanted []*metav1.Wanted, err error) {
	for _, w := range rejection.wanted {
		if !v.has(wantedKey(w.GetExamination(), w.GetRepository(), Digest(w.GetDigest()))) && len(wanted) < maxStep {
			wanted = append(wanted, w)
		}
	}
	return wanted, v.err
}
