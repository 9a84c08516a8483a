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
	c := &resultCollector{Reader: r, Found: f, signers: signers}
	verdict := &metav1.Verdict{}
	for _, s := range signers {
		verdict.Signers = append(verdict.Signers, s.id)
	}
	for _, manifest := range f.manifests {
		verdict.Seen = append(verdict.Seen, manifest.digest.Bytes())
		c.verifyManifest(ctx, manifest)
	}
	if limit := meta.MaxSignatures - 1; len(f.manifests) >= limit { // One slot is reserved for cosign's tag.
		c.note(f.manifests[0], "at most %d referrers with signatures are examined, the oldest and the newest: sign again, or delete junk",
			limit)
	}
	if err := ctx.Err(); err != nil {
		return nil, cmp.Or(c.readErr, err)
	}
	if c.readErr != nil && !slices.ContainsFunc(c.matched, isValid) {
		return nil, c.readErr
	}
	// Put the most important results first, because the lists may be truncated.
	slices.SortStableFunc(c.matched, func(x, y *metav1.Judgement) int { return cmp.Compare(x.GetResult(), y.GetResult()) })
	slices.SortStableFunc(c.unmatched, func(x, y *metav1.Judgement) int {
		return cmp.Compare(cmp.Or(x.GetUntil(), math.MaxInt64), cmp.Or(y.GetUntil(), math.MaxInt64))
	})
	c.matched = append(c.matched, c.copies...)
	matched := c.matched[:min(len(c.matched), meta.MaxJudgements-maxUnmatched-maxNotes-1)]
	unmatched := c.unmatched[:min(len(c.unmatched), maxUnmatched)]
	c.notes = c.notes[:min(len(c.notes), maxNotes)]
	if n := len(c.matched) - len(matched) + len(c.unmatched) - len(unmatched); n > 0 {
		c.note(f.manifests[0], "%d more were examined, and are not listed", n)
	}
	verdict.Judgements = slices.Concat(matched, c.notes, unmatched)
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
	// matched holds the results that have a signer, copies holds their duplicates from other manifests, and unmatched
	// holds the results without a signer. notes report what was skipped.
	matched, copies, unmatched, notes []*metav1.Judgement
	// readErr is the first error from the metadata or the store.
	readErr error
}

// note adds a note in front of the others.
func (c *resultCollector) note(manifest signatureManifest, text string, args ...any) {
	c.notes = slices.Insert(c.notes, 0, &metav1.Judgement{
		Manifest: manifest.digest.Bytes(), Result: metav1.SignatureResult_SIGNATURE_RESULT_INVALID, Reason: fmt.Sprintf(text, args...),
	})
}

func (c *resultCollector) verifyManifest(ctx context.Context, manifest signatureManifest) {
	layers, leftOut, err := c.layers(ctx, c.repository, manifest)
	if err != nil {
		c.addFailure(manifest, "", err)
	}
	if leftOut > 0 {
		c.note(manifest, "%d signatures of this manifest were not examined, only its first and last %d: sign again", leftOut, len(layers)/2)
	}
	for _, l := range layers {
		if ctx.Err() != nil {
			return
		}
		if body, err := c.read(ctx, c.repository, l.Digest.String(), maxSize); err != nil {
			c.addFailure(manifest, formatOf(l.MediaType), err)
		} else if s, err := parse(l, body, c.image); err != nil {
			c.addFailure(manifest, formatOf(l.MediaType), invalidError{err})
		} else {
			c.verifySignature(ctx, manifest, s)
		}
	}
}

func (c *resultCollector) addFailure(manifest signatureManifest, f format, err error) {
	j := &metav1.Judgement{
		Manifest: manifest.digest.Bytes(),
		Format:   string(f),
		Result:   metav1.SignatureResult_SIGNATURE_RESULT_INVALID,
		Reason:   meta.Line(err.Error(), maxText),
	}
	if !errors.As(err, &invalidError{}) { // The error may reveal the store's location, which not every reader of a verdict may see.
		c.readErr, j.Until, j.Reason = cmp.Or(c.readErr, err), alreadyExpired, "is not examined yet: the registry could not read it"
	}
	c.unmatched = append(c.unmatched, j)
}

func (c *resultCollector) verifySignature(ctx context.Context, manifest signatureManifest, s *parsedSignature) {
	var reasons []string
	var validFrom time.Time
	matched := false
	for _, signer := range c.signers {
		m, err := signer.safeVerify(ctx, s)
		if err == nil {
			matched = true
			c.addMatch(m.result(manifest, s.format, signer.id))
		} else if !errors.Is(err, errUnknownSigner) {
			reasons = append(reasons, fmt.Sprintf("for %s it %v", signer.name, err))
		}
		if notYetValid := (notYetValidError{}); errors.As(err, &notYetValid) {
			validFrom = earlier(validFrom, notYetValid.from)
		}
	}
	if !matched || !validFrom.IsZero() {
		c.unmatched = append(c.unmatched, &metav1.Judgement{
			Manifest: manifest.digest.Bytes(), Format: string(s.format), Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED,
			Until: nanoseconds(validFrom), Reason: meta.Line(cmp.Or(strings.Join(reasons, "; "), errUnknownSigner.Error()), maxText),
		})
	}
}

// addMatch adds a result that has a signer. Anyone can copy a signature, so duplicates are kept separately with lower
// priority. A copy in another manifest is still listed, because the original may be deleted.
func (c *resultCollector) addMatch(j *metav1.Judgement) {
	same := func(other *metav1.Judgement) bool {
		return slices.Equal(other.GetSignature(), j.GetSignature()) && slices.Equal(other.GetSigner(), j.GetSigner()) &&
			other.GetResult() == j.GetResult() && other.GetUntil() == j.GetUntil()
	}
	sameManifest := func(other *metav1.Judgement) bool {
		return same(other) && slices.Equal(other.GetManifest(), j.GetManifest())
	}
	if !slices.ContainsFunc(c.matched, same) {
		c.matched = append(c.matched, j)
	} else if !slices.ContainsFunc(c.matched, sameManifest) && !slices.ContainsFunc(c.copies, sameManifest) {
		c.copies = append(c.copies, j)
	}
}

func (m match) result(manifest signatureManifest, f format, signer []byte) *metav1.Judgement {
	id := sha256.Sum256(slices.Concat(m.keys[0], m.payload))
	j := &metav1.Judgement{
		Manifest:  manifest.digest.Bytes(),
		Signature: id[:],
		Format:    string(f),
		Signer:    signer,
		Result:    metav1.SignatureResult_SIGNATURE_RESULT_VALID,
		Until:     nanoseconds(m.until),
		Keys:      m.keys[:min(len(m.keys), maxChain)],
		Identity:  meta.Line(m.identity, maxText),
		Reason:    meta.Line(m.remark, maxText),
	}
	if m.expired {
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
