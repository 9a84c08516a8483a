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
	// maxStrangers bounds the judgements of signatures that are no signer's, and maxNotes those that tell of a bound.
	maxStrangers, maxNotes = 16, 3
	// maxText bounds a text in a judgement, in bytes.
	maxText = 300
	// atOnce is the Judgement.until of a signature that could not be read: long past.
	atOnce = 1
)

// signed is a signature that names the image (SIGNATURE-1). Who made it is not known yet.
type signed struct {
	format    format
	mediaType string
	body      []byte
	image     ocispec.Descriptor
	// claim is zero for notation.
	claim
}

func parse(l ocispec.Descriptor, body []byte, image ocispec.Descriptor) (s *signed, err error) {
	defer survive(&err)
	s = &signed{format: formatOf(l.MediaType), mediaType: l.MediaType, body: body, image: image}
	switch s.format {
	case cosignFormat:
		s.claim, err = readLayer(l.Annotations, body, image.Digest)
	case bundleFormat:
		s.claim, err = readBundle(body, image.Digest)
	case notationFormat:
		err = checkEnvelope(l.MediaType, body, image)
	}
	return s, err
}

func (s *Signer) try(ctx context.Context, one *signed) (_ proof, err error) {
	defer survive(&err)
	return s.vouch(ctx, one)
}

// Judge holds each signature that was found against each signer. If some cannot be read it answers that error, unless another is
// valid: then the verdict has a judgement whose time is over (SIGNATURE-3).
func (r Reader) Judge(ctx context.Context, f *Found, signers []*Signer) (*metav1.Verdict, error) {
	b := &bench{Reader: r, Found: f, signers: signers}
	verdict := &metav1.Verdict{}
	for _, s := range signers {
		verdict.Signers = append(verdict.Signers, s.id)
	}
	for _, h := range f.holders {
		verdict.Seen = append(verdict.Seen, h.digest.Bytes())
		b.manifest(ctx, h)
	}
	if most := meta.MaxSignatures - 1; len(f.holders) >= most { // one place is the tag's
		b.note(f.holders[0], "at most %d referrers with signatures are examined, the oldest and the newest: sign again, or delete junk", most)
	}
	if err := ctx.Err(); err != nil {
		return nil, cmp.Or(b.unread, err)
	}
	if b.unread != nil && !slices.ContainsFunc(b.owned, valid) {
		return nil, b.unread
	}
	// What matters most comes first, where a list is cut.
	slices.SortStableFunc(b.owned, func(x, y *metav1.Judgement) int { return cmp.Compare(x.GetResult(), y.GetResult()) })
	slices.SortStableFunc(b.others, func(x, y *metav1.Judgement) int {
		return cmp.Compare(cmp.Or(x.GetUntil(), math.MaxInt64), cmp.Or(y.GetUntil(), math.MaxInt64))
	})
	b.owned = append(b.owned, b.copies...)
	owned := b.owned[:min(len(b.owned), meta.MaxJudgements-maxStrangers-maxNotes-1)]
	others := b.others[:min(len(b.others), maxStrangers)]
	b.notes = b.notes[:min(len(b.notes), maxNotes)]
	if n := len(b.owned) - len(owned) + len(b.others) - len(others); n > 0 {
		b.note(f.holders[0], "%d more were examined, and are not listed", n)
	}
	verdict.Judgements = slices.Concat(owned, b.notes, others)
	return verdict, nil
}

func valid(j *metav1.Judgement) bool {
	return j.GetResult() == metav1.SignatureResult_SIGNATURE_RESULT_VALID
}

// bench gathers the judgements of one image.
type bench struct {
	Reader
	*Found
	signers []*Signer
	// owned and copies have a signer, and others have none; notes say what was left out.
	owned, copies, others, notes []*metav1.Judgement
	// unread is the first error of ledger or store.
	unread error
}

// note puts the latest first.
func (b *bench) note(h holder, text string, args ...any) {
	b.notes = slices.Insert(b.notes, 0, &metav1.Judgement{
		Manifest: h.digest.Bytes(), Result: metav1.SignatureResult_SIGNATURE_RESULT_INVALID, Reason: fmt.Sprintf(text, args...),
	})
}

func (b *bench) manifest(ctx context.Context, h holder) {
	layers, leftOut, err := b.layers(ctx, b.repository, h)
	if err != nil {
		b.fail(h, "", err)
	}
	if leftOut > 0 {
		b.note(h, "%d signatures of this manifest were not examined, only its first and last %d: sign again", leftOut, len(layers)/2)
	}
	for _, l := range layers {
		if ctx.Err() != nil {
			return
		}
		if body, err := b.read(ctx, b.repository, l.Digest.String(), maxSize); err != nil {
			b.fail(h, formatOf(l.MediaType), err)
		} else if s, err := parse(l, body, b.image); err != nil {
			b.fail(h, formatOf(l.MediaType), flaw{err})
		} else {
			b.signature(ctx, h, s)
		}
	}
}

func (b *bench) fail(h holder, f format, err error) {
	j := &metav1.Judgement{
		Manifest: h.digest.Bytes(), Format: string(f), Result: metav1.SignatureResult_SIGNATURE_RESULT_INVALID, Reason: meta.Line(err.Error(), maxText),
	}
	if !errors.As(err, &flaw{}) { // the error may name the store, which is not for all who read verdicts
		b.unread, j.Until, j.Reason = cmp.Or(b.unread, err), atOnce, "is not examined yet: the registry could not read it"
	}
	b.others = append(b.others, j)
}

func (b *bench) signature(ctx context.Context, h holder, s *signed) {
	var reasons []string
	var begins time.Time
	owned := false
	for _, signer := range b.signers {
		p, err := signer.try(ctx, s)
		if err == nil {
			owned = true
			b.own(p.judgement(h, s.format, signer.id))
		} else if !errors.Is(err, errStranger) {
			reasons = append(reasons, fmt.Sprintf("for %s it %v", signer.name, err))
		}
		if later := (early{}); errors.As(err, &later) {
			begins = earlier(begins, later.from)
		}
	}
	if !owned || !begins.IsZero() {
		b.others = append(b.others, &metav1.Judgement{
			Manifest: h.digest.Bytes(), Format: string(s.format), Result: metav1.SignatureResult_SIGNATURE_RESULT_UNTRUSTED,
			Until: nanoseconds(begins), Reason: meta.Line(cmp.Or(strings.Join(reasons, "; "), errStranger.Error()), maxText),
		})
	}
}

// own sets copies apart, which anybody can make. One in another manifest is listed too, since the first may be deleted.
func (b *bench) own(j *metav1.Judgement) {
	same := func(other *metav1.Judgement) bool {
		return slices.Equal(other.GetSignature(), j.GetSignature()) && slices.Equal(other.GetSigner(), j.GetSigner()) &&
			other.GetResult() == j.GetResult() && other.GetUntil() == j.GetUntil()
	}
	beside := func(other *metav1.Judgement) bool {
		return same(other) && slices.Equal(other.GetManifest(), j.GetManifest())
	}
	if !slices.ContainsFunc(b.owned, same) {
		b.owned = append(b.owned, j)
	} else if !slices.ContainsFunc(b.owned, beside) && !slices.ContainsFunc(b.copies, beside) {
		b.copies = append(b.copies, j)
	}
}

func (p proof) judgement(h holder, f format, signer []byte) *metav1.Judgement {
	id := sha256.Sum256(slices.Concat(p.keys[0], p.said))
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

// nanoseconds takes for never what an int64 cannot hold: RFC 5280 lets certificates without an end say 9999.
func nanoseconds(t time.Time) int64 {
	if t.IsZero() || t.After(time.Unix(0, math.MaxInt64)) {
		return 0
	}
	return t.UnixNano()
}

// Partial says that Judge could not read one of the signatures.
func Partial(v *metav1.Verdict) bool {
	return slices.ContainsFunc(v.GetJudgements(), func(j *metav1.Judgement) bool { return j.GetUntil() == atOnce })
}
