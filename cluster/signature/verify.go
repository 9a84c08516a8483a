package signature

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxUnmatched limits the results for signatures that match no signer, and maxNotes the results that report a limit.
	maxUnmatched, maxNotes = 16, 3
	// maxText limits the length of a text in a result, in bytes.
	maxText = 300
	// alreadyExpired is the Judgement.until of a signature that could not be read. It is in the past, so that the
	// signature is verified again.
	alreadyExpired = 1
)

// parsedSignature is a signature that names the image (SIGNATURE-1). Its signer has not been verified yet.
type parsedSignature struct {
	format    format
	mediaType string
	body      []byte
	image     ocispec.Descriptor
	// cosignSignature is zero for notation.
	cosignSignature
}

func parse(l ocispec.Descriptor, body []byte, image ocispec.Descriptor) (s *parsedSignature, err error) {
	defer recoverPanic(&err)
	s = &parsedSignature{format: formatOf(l.MediaType), mediaType: l.MediaType, body: body, image: image}
	switch s.format {
	case cosignFormat:
		s.cosignSignature, err = readLayer(l.Annotations, body, image.Digest)
	case bundleFormat:
		s.cosignSignature, err = readBundle(body, image.Digest)
	case notationFormat:
		err = checkEnvelope(l.MediaType, body, image)
	}
	return s, err
}

func (s *Signer) safeVerify(ctx context.Context, sig *parsedSignature) (_ match, err error) {
	defer recoverPanic(&err)
	return s.verify(ctx, sig)
}

// Judge verifies each signature in f against each signer. If a signature cannot be read, Judge returns that error, unless
// another signature is valid. In that case the verdict contains an already expired result for the unreadable signature
// (SIGNATURE-3).
func (r Reader) Judge(ctx context.Context, f *Found, signers []*Signer) (*metav1.Verdict, error) {
	b := &resultCollector{Reader: r, Found: f, signers: signers}
	verdict := &metav1.Verdict{}
	for _, s := range signers {
		verdict.Signers = append(verdict.Signers, s.id)
	}
	for _, h := range f.manifests {
		verdict.Seen = append(verdict.Seen, h.digest.Bytes())
		b.verifyManifest(ctx, h)
	}
	if limit := meta.MaxSignatures - 1; len(f.manifests) >= limit { // One slot is reserved for cosign's tag.
		b.note(f.manifests[0], "at most %d referrers with signatures are examined, the oldest and the newest: sign again, or delete junk", limit)
	}
	if err := ctx.Err(); err != nil {
		return nil, cmp.Or(b.readErr, err)
	}
	if b.readErr != nil && !slices.ContainsFunc(b.matched, isValid) {
		return nil, b.readErr
	}
	// Put the most important results first, because the lists may be truncated.
	slices.SortStableFunc(b.matched, func(x, y *metav1.Judgement) int { return cmp.Compare(x.GetResult(), y.GetResult()) })
	slices.SortStableFunc(b.unmatched, func(x, y *metav1.Judgement) int {
		return cmp.Compare(cmp.Or(x.GetUntil(), math.MaxInt64), cmp.Or(y.GetUntil(), math.MaxInt64))
	})
	b.matched = append(b.matched, b.copies...)
	matched := b.matched[:min(len(b.matched), meta.MaxJudgements-maxUnmatched-maxNotes-1)]
	unmatched := b.unmatched[:min(len(b.unmatched), maxUnmatched)]
	b.notes = b.notes[:min(len(b.notes), maxNotes)]
	if n := len(b.matched) - len(matched) + len(b.unmatched) - len(unmatched); n > 0 {
		b.note(f.manifests[0], "%d more were examined, and are not listed", n)
	}
	verdict.Judgements = slices.Concat(matched, b.notes, unmatched)
	return verdict, nil
}

func isValid(j *metav1.Judgement) bool {
	return j.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_VALID
}

// resultCollector collects the verification results of one image.
type resultCollector struct {
	Reader
	*Found
	signers []*Signer
	// matched and copies are the results that have a signer, and unmatched are those without one. notes report what was
	// skipped.
	matched, copies, unmatched, notes []*metav1.Judgement
	// readErr is the first error from the metadata or the store.
	readErr error
}

// note adds a note in front of the others.
func (b *resultCollector) note(h signatureManifest, text string, args ...any) {
	b.notes = slices.Insert(b.notes, 0, &metav1.Judgement{
		Manifest: h.digest.Bytes(), Result: metav1.SignatureResult_SIGNATURE_RESULT_INVALID, Reason: fmt.Sprintf(text, args...),
	})
}

func (b *resultCollector) verifyManifest(ctx context.Context, h signatureManifest) {
	layers, leftOut, err := b.layers(ctx, b.repository, h)
	if err != nil {
		b.addFailure(h, "", err)
	}
	if leftOut > 0 {
		b.note(h, "%d signatures of this manifest were not examined, only its first and last %d: sign again", leftOut, len(layers)/2)
	}
	for _, l := range layers {
		if ctx.Err() != nil {
			return
		}
		if body, err := b.read(ctx, b.repository, l.Digest.String(), maxSize); err != nil {
			b.addFailure(h, formatOf(l.MediaType), err)
		} else if s, err := parse(l, body, b.image); err != nil {
			b.addFailure(h, formatOf(l.MediaType), invalidError{err})
		} else {
			b.verifySignature(ctx, h, s)
		}
	}
}

func (b *resultCollector) addFailure(h signatureManifest, f format, err error) {
	j := &metav1.Judgement{
		Manifest: h.digest.Bytes(), Format: string(f), Result: metav1.SignatureResult_SIGNATURE_RESULT_INVALID, Reason: meta.Line(err.Error(), maxText),
	}
	if !errors.As(err, &invalidError{}) { // The error may reveal the store's location, which not every reader of a verdict may see.
		b.readErr, j.Until, j.Reason = cmp.Or(b.readErr, err), alreadyExpired, "is not examined yet: the registry could not read it"
	}
	b.unmatched = append(b.unmatched, j)
}

func (b *resultCollector) verifySignature(ctx context.Context, h signatureManifest, s *parsedSignature) {
	var reasons []string
	var begins time.Time
	matched := false
	for _, signer := range b.signers {
		p, err := signer.safeVerify(ctx, s)
		if err == nil {
			matched = true
			b.addMatch(p.result(h, s.format, signer.id))
		} else if !errors.Is(err, errUnknownSigner) {
			reasons = append(reasons, fmt.Sprintf("for %s it %v", signer.name, err))
		}
		if later := (notYetValidError{}); errors.As(err, &later) {
			begins = earlier(begins, later.from)
		}
	}
	if !matched || !begins.IsZero() {
		b.unmatched = append(b.unmatched, &metav1.Judgement{
			Manifest: h.digest.Bytes(), Format: string(s.format), Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED,
			Until: nanoseconds(begins), Reason: meta.Line(cmp.Or(strings.Join(reasons, "; "), errUnknownSigner.Error()), maxText),
		})
	}
}

// addMatch adds a result that has a signer. Anyone can copy a signature, so duplicates are kept separately with lower
// priority. A copy in another manifest is still listed, because the original may be deleted.
func (b *resultCollector) addMatch(j *metav1.Judgement) {
	same := func(other *metav1.Judgement) bool {
		return slices.Equal(other.GetSignature(), j.GetSignature()) && slices.Equal(other.GetSigner(), j.GetSigner()) &&
			other.GetResult() == j.GetResult() && other.GetUntil() == j.GetUntil()
	}
	sameManifest := func(other *metav1.Judgement) bool {
		return same(other) && slices.Equal(other.GetManifest(), j.GetManifest())
	}
	if !slices.ContainsFunc(b.matched, same) {
		b.matched = append(b.matched, j)
	} else if !slices.ContainsFunc(b.matched, sameManifest) && !slices.ContainsFunc(b.copies, sameManifest) {
		b.copies = append(b.copies, j)
	}
}

func (p match) result(h signatureManifest, f format, signer []byte) *metav1.Judgement {
	id := sha256.Sum256(slices.Concat(p.keys[0], p.payload))
	j := &metav1.Judgement{
		Manifest: h.digest.Bytes(), Signature: id[:], Format: string(f), Signer: signer, Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID,
		Until: nanoseconds(p.until), Keys: p.keys[:min(len(p.keys), maxChain)],
		Identity: meta.Line(p.identity, maxText), Reason: meta.Line(p.remark, maxText),
	}
	if p.expired {
		j.Result = metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED
	}
	return j
}

// nanoseconds returns t in Unix nanoseconds, or 0 (never) if t is zero or too late for an int64. RFC 5280 uses the year
// 9999 for certificates that do not expire.
func nanoseconds(t time.Time) int64 {
	if t.IsZero() || t.After(time.Unix(0, math.MaxInt64)) {
		return 0
	}
	return t.UnixNano()
}

// Partial reports whether Judge could not read one of the signatures.
func Partial(v *metav1.Verdict) bool {
	return slices.ContainsFunc(v.GetJudgements(), func(j *metav1.Judgement) bool { return j.GetUntil() == alreadyExpired })
}
