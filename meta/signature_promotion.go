package meta

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A promotion is evaluated before the image is in its target, so signatures are verified in the source. The source's
// result does not cover the signers of another project. Their result is a separate row, which only promotions into that
// project read, and which is deleted with the manifest in the source.

const rangeTargetVerdict byte = 0xdf // name repository, digest, name project -> Verdict

func targetVerdictKey(repository string, d Digest, project string) []byte {
	return addName(inRepository(nil, rangeTargetVerdict, repository, d), project)
}

// targetVerdict returns the result of verifying a manifest in the repository from against the signers of the project of
// to, or nil.
func (r *rows) targetVerdict(from, to string, d Digest) *metav1.Verdict {
	return lookup[metav1.Verdict](r, targetVerdictKey(from, d, policyProject(to)))
}

// targetProject returns the project of a signer if the results in a promotion's source do not cover it, and otherwise "".
func (ev *evaluator) targetProject(s *metav1.Signer) string {
	if project := policyProject(s.GetName()); project != policyProject(ev.from) {
		return project
	}
	return ""
}

// TryMerged is like Try for the steps of a promotion. Policies also accept the signatures in diverged, as they will after the merge.
func (v *View) TryMerged(diverged []*metav1.TagValue, steps ...*metav1.Command) error {
	v.merging = diverged
	_, err := v.Try(steps...)
	v.merging = nil
	return err
}

// listsToMerge returns the source's signature list of an image, if TryMerged has it.
func (ev *evaluator) listsToMerge(d Digest) []Digest {
	for _, list := range ev.merging {
		if strings.HasSuffix(list.GetTag(), ".sig") && SubjectOfTag(list.GetTag()) == d {
			return []Digest{Digest(list.GetDigest())}
		}
	}
	return nil
}

// NeedsRequest reports whether err is a KIND_PENDING error from a View that waits for a verification which never runs in
// the background. See View.Unasked.
func NeedsRequest(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && slices.ContainsFunc(e.wanted, func(w *metav1.Wanted) bool { return w.GetProject() != "" })
}

func (t *change) deleteTargetVerdicts(repository string, d Digest) {
	var keys [][]byte
	t.scan(inRepository(nil, rangeTargetVerdict, repository, d), nil, func(k, _ []byte) bool {
		keys = append(keys, bytes.Clone(k))
		return true
	})
	for _, key := range keys {
		t.del(key)
	}
}

// copyVerdict copies the verification result of a promoted image, so that the image need not wait for verification in the
// target.
func (t *change) copyVerdict(from, to string, d Digest) {
	if t.policyOf(to) == nil || t.verdict(to, d) != nil {
		return
	}
	row := t.verdict(from, d)
	if t.system.GetVersion() >= version10 && policyProject(from) != policyProject(to) {
		row = mergeVerdicts(registryPart(row, t.verdicts), t.targetVerdict(from, to, d))
	}
	if row != nil {
		t.put(inRepository(nil, rangeVerdict, to, d), row)
	}
}

// registryPart removes from a verification result everything that could describe a project's signer.
func registryPart(row *metav1.Verdict, registry *metav1.VerdictPolicy) *metav1.Verdict {
	if row == nil {
		return nil
	}
	foreignID := func(id []byte) bool { return signerWithID(registry, id) == nil }
	foreign := func(j *metav1.Judgement) bool {
		return len(j.GetSigner()) > 0 && (j.GetSignerName() == "" || policyProject(j.GetSignerName()) != "")
	}
	row.Former = slices.DeleteFunc(row.GetFormer(), foreign)
	if !slices.ContainsFunc(row.GetSigners(), foreignID) {
		return row
	}
	row.Signers = slices.DeleteFunc(row.GetSigners(), foreignID)
	for i, j := range row.GetJudgements() {
		if foreign(j) || j.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED { // the reason may name any signer
			row.Judgements[i] = &metav1.Judgement{
				Manifest: j.GetManifest(), Format: j.GetFormat(), Until: j.GetUntil(),
				Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED, Reason: "is of no signer in the policy",
			}
		}
	}
	row.Judgements = withoutRedundant(row.GetJudgements())
	return row
}

// mergeVerdicts combines the results for two sets of signers. Either may be nil.
func mergeVerdicts(a, b *metav1.Verdict) *metav1.Verdict {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	merged := proto.CloneOf(a)
	merged.Seen = slices.DeleteFunc(merged.GetSeen(), func(signature []byte) bool { return !containsBytes(b.GetSeen(), signature) })
	merged.Signers = append(merged.Signers, b.GetSigners()...)
	merged.Judgements = withoutRedundant(append(merged.Judgements, b.GetJudgements()...))
	return merged
}

// withoutRedundant removes the results that only say that a signature manifest matches no signer, if another result says
// that it does.
func withoutRedundant(all []*metav1.Judgement) []*metav1.Judgement {
	matched := map[string]bool{}
	for _, j := range all {
		matched[string(j.GetManifest())] = matched[string(j.GetManifest())] || len(j.GetSigner()) > 0
	}
	return slices.DeleteFunc(all, func(j *metav1.Judgement) bool {
		return j.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED && j.GetUntil() == 0 && matched[string(j.GetManifest())]
	})
}
