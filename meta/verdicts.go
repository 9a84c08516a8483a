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
	rangeRevocation    byte = 0x83 // byte what, id -> Revocations
)

// verdictFeature declares the commands, key ranges and events of signature verification.
var verdictFeature = feature{
	commands: []commandSpec{
		command(versionOfRemotes, adminOfAll, (*txn).setVerdictPolicy),
		command(versionOfRemotes, nodesOnly, (*txn).putVerdict, ignoresFreeze),
		command(versionOfRemotes, nodesOnly, (*txn).wantExaminations),
		command(versionOfRemotes, maySetRevocation, (*txn).setRevocation),
	},
	ranges: []keyRange{
		{rangeVerdictPolicy, "verdict policy", restoreNewest}, // like access rules, policies must not be rolled back
		{rangeVerdict, "verdict", restoreKeep},                // identifies signers by their content, so it stays valid
		{rangeWanted, "wanted", restoreDrop},
		{rangeRevocation, "revocation", restoreNewest},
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

// A verdict says what it saw: which manifests with signatures, held against which signers. Nothing keeps it up to date. Who
// reads it compares that with what is there, so it can be missing for a signature or a signer, and never wrong (META-19).

// Bounds of a verdict.
const (
	// MaxSignatures is how many manifests with signatures of one image count.
	MaxSignatures = 100
	// MaxJudgements bounds what is said of the signatures in them.
	MaxJudgements   = 400
	maxVerdictBytes = 512 << 10
	maxFormer       = 16
)

// signatureTypes are what the artifact types of signatures begin with. Bundles come last: attestations have that type too, and
// may be many.
var signatureTypes = []string{
	"application/vnd.cncf.notary.signature", "application/vnd.dev.cosign.artifact.sig.v1+json", "application/vnd.dev.sigstore.bundle",
}

// IsSignatureType says whether a referrer of this artifact type may hold a signature.
func IsSignatureType(artifactType string) bool {
	return slices.ContainsFunc(signatureTypes, func(begin string) bool { return strings.HasPrefix(artifactType, begin) })
}

// cosigned is the manifest behind cosign's tag for the signatures of an image; empty if there is none.
func (r *rows) cosigned(repository string, d Digest) Digest {
	digits, ok := strings.CutPrefix(d.String(), "sha256:")
	if !ok {
		return ""
	}
	return Digest(r.tag(repository, "sha256-"+digits+".sig").GetDigest())
}

// signatures keeps the oldest and the newest of too many: junk then hides no release's signature, and signing again helps.
func (r *rows) signatures(repository string, d Digest) (all []Digest, cut bool) {
	tagged, prefix, read := r.cosigned(repository, d), inRepository(nil, rangeReferrer, repository, d), 0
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
	if most := MaxSignatures - 1; len(all) > most {
		pushed := map[Digest]uint64{}
		for _, signature := range all {
			pushed[signature] = r.manifest(repository, signature).GetPushed().GetIndex()
		}
		slices.SortStableFunc(all, func(a, b Digest) int { return cmp.Compare(pushed[a], pushed[b]) })
		all = slices.Delete(all, most/2, most/2+len(all)-most)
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

// isAttestation says whether a bundle says of itself that it is no signature. A daily one must not outdate the verdict.
func isAttestation(row *metav1.Referrer) bool {
	return slices.ContainsFunc(row.GetAnnotations(), func(a *metav1.Annotation) bool {
		return a.GetKey() == "dev.sigstore.bundle.predicateType" && a.GetValue() != "https://sigstore.dev/cosign/sign/v1"
	})
}

// attached says whether a manifest is among the signatures of an image, without a scan.
func (r *rows) attached(repository string, d, signature Digest) bool {
	row := r.manifest(repository, signature)
	return row != nil && (Digest(row.GetSubject()) == d || r.cosigned(repository, d) == signature)
}

// Signatures are the manifests that a verdict must have seen: that of cosign's tag, and the referrers of the types of signatures.
func (v *View) Signatures(repository string, d Digest) ([]Digest, error) {
	all, _ := v.signatures(repository, d)
	return all, v.err
}

func (r *rows) verdict(repository string, d Digest) *metav1.Verdict {
	return lookup[metav1.Verdict](r, inRepository(r.key[:0], rangeVerdict, repository, d))
}

// Verdict is nil for a manifest that has none.
func (v *View) Verdict(repository string, d Digest) (*metav1.Verdict, error) {
	return v.verdict(repository, d), v.err
}

// Examined says whether a new verdict would say nothing new, as of the last log entry's time.
func (v *View) Examined(repository string, d Digest) (bool, error) {
	signers := v.verdicts.GetSigners()
	if len(signers) == 0 {
		return true, v.err
	}
	row := v.verdict(repository, d)
	there, _ := v.signatures(repository, d)
	done := len(there) == len(row.GetSeen()) &&
		!slices.ContainsFunc(row.GetJudgements(), func(j *metav1.Judgement) bool { return outdated(j, v.WallTime()) })
	for _, signature := range there {
		done = done && among(row.GetSeen(), signature.Bytes())
	}
	for _, s := range signers {
		done = done && (len(there) == 0 || among(row.GetSigners(), s.GetId()))
	}
	return done, v.err
}

func among(all [][]byte, one []byte) bool {
	return slices.ContainsFunc(all, func(b []byte) bool { return bytes.Equal(b, one) })
}

func valid(j *metav1.Judgement) bool {
	return j.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_VALID
}

// outdated says whether a signature must be judged again. What has expired stays so.
func outdated(j *metav1.Judgement, now int64) bool {
	return j.GetUntil() != 0 && now >= j.GetUntil() && j.GetResult() != metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED
}

// vouched answers the signatures of signers that a verdict knows of and its successor does not, newest first.
func vouched(was, next *metav1.Verdict) (out []*metav1.Judgement) {
	for _, j := range allJudgements(was) {
		same := func(o *metav1.Judgement) bool {
			return len(o.GetSigner()) > 0 && o.GetSignerName() == j.GetSignerName() && bytes.Equal(o.GetSignature(), j.GetSignature())
		}
		if len(j.GetSigner()) > 0 && len(out) < maxFormer && !slices.ContainsFunc(next.GetJudgements(), same) && !slices.ContainsFunc(out, same) {
			out = append(out, j)
		}
	}
	return out
}

func (t *change) putVerdict(c *metav1.PutVerdict) (*metav1.Result, error) {
	repository, d, row := c.GetRepository(), Digest(c.GetDigest()), &metav1.Verdict{}
	proto.Merge(row, c.GetVerdict())
	if len(row.GetSeen()) > MaxSignatures || len(row.GetJudgements()) > MaxJudgements || proto.Size(row) > maxVerdictBytes {
		return nil, tooLarge(metav1.Noun_NOUN_VERDICT, "verdict: got %d manifests, %d judgements and %d bytes; at most %d, %d and %d are accepted",
			len(row.GetSeen()), len(row.GetJudgements()), proto.Size(row), MaxSignatures, MaxJudgements, maxVerdictBytes)
	}
	if t.manifest(repository, d) == nil {
		return counted(0, false), nil
	}
	for _, j := range row.GetJudgements() {
		for _, s := range t.verdicts.GetSigners() {
			if bytes.Equal(s.GetId(), j.GetSigner()) {
				j.SignerName = s.GetName()
			}
		}
	}
	row.Examined, row.Former = t.stamp(), vouched(t.verdict(repository, d), row)
	t.put(inRepository(nil, rangeVerdict, repository, d), row)
	t.delIfThere(wantedKey(metav1.Examination_EXAMINATION_SIGNATURES, repository, d))
	return counted(1, false), nil
}

// delIfThere leaves no trace in the hash where there is no row.
func (t *change) delIfThere(key []byte) {
	if t.has(key) {
		t.del(key)
	}
}

// forgetVerdict drops what goes with a manifest of a repository.
func (t *change) forgetVerdict(repository string, d Digest) {
	if t.system.GetVersion() >= versionOfRemotes {
		t.delIfThere(inRepository(nil, rangeVerdict, repository, d))
		t.delIfThere(wantedKey(metav1.Examination_EXAMINATION_SIGNATURES, repository, d))
		t.delIfThere(wantedKey(metav1.Examination_EXAMINATION_SCAN, repository, d))
	}
}

// recallVerdict gives a manifest that comes out of the trash the memory of what had vouched for it.
func (t *change) recallVerdict(repository string, d Digest) {
	if t.verdicts == nil {
		return
	}
	if former := t.held(t.life(repository), d).GetVouched(); len(former) > 0 {
		row := cmp.Or(t.verdict(repository, d), &metav1.Verdict{})
		row.Former = vouched(&metav1.Verdict{Judgements: former, Former: row.GetFormer()}, row)
		t.put(inRepository(nil, rangeVerdict, repository, d), row)
	}
}

// copyVerdict spares a promoted image the time until it is examined where it is now.
func (t *change) copyVerdict(from, to string, d Digest) {
	if t.verdicts == nil || t.verdict(to, d) != nil {
		return
	}
	if row := t.verdict(from, d); row != nil {
		t.put(inRepository(nil, rangeVerdict, to, d), row)
	}
}

func wantedKey(e metav1.Examination, repository string, d Digest) []byte {
	return append(addName([]byte{rangeWanted, byte(e)}, repository), d...)
}

func (t *change) wantExaminations(c *metav1.WantExaminations) (*metav1.Result, error) {
	if err := bounded("examinations", len(c.GetWanted())); err != nil {
		return nil, err
	}
	for _, w := range c.GetWanted() {
		e, repository, d := w.GetExamination(), w.GetRepository(), Digest(w.GetDigest())
		needed := e == metav1.Examination_EXAMINATION_SIGNATURES || e == metav1.Examination_EXAMINATION_SCAN && t.awaitsScan(repository, d)
		if key := wantedKey(e, repository, d); needed && t.manifest(repository, d) != nil && !t.has(key) {
			t.put(key, &metav1.Wanted{Examination: e, Repository: repository, Digest: d.Bytes(), Asked: t.stamp()})
		}
	}
	return nil, nil
}

// Wanted answers at most n examinations that moves of tags wait for, oldest first. Without any it costs one seek.
func (v *View) Wanted(e metav1.Examination, n int) ([]*metav1.Wanted, error) {
	all, _, err := list(&v.rows, []byte{rangeWanted, byte(e)}, nil, maxStep, func(rest, value []byte) (*metav1.Wanted, bool) {
		w := &metav1.Wanted{}
		return w, v.decode(rest, value, w)
	})
	slices.SortStableFunc(all, func(a, b *metav1.Wanted) int { return cmp.Compare(a.GetAsked().GetIndex(), b.GetAsked().GetIndex()) })
	return all[:min(n, len(all))], err
}

// Unasked answers what a refusal KIND_PENDING of this View's Try waits for, and nobody has asked for yet.
func (v *View) Unasked(refusal *Error) (wanted []*metav1.Wanted, err error) {
	for _, w := range refusal.wanted {
		if !v.has(wantedKey(w.GetExamination(), w.GetRepository(), Digest(w.GetDigest()))) && len(wanted) < maxStep {
			wanted = append(wanted, w)
		}
	}
	return wanted, v.err
}
