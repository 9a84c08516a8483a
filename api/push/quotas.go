package push

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Apply judges quotas (META-12). This file spares pushers and the store the bytes that it would refuse.

// OverQuota tells a project's quota from a brake, which is of the same kind.
func OverQuota(err error) bool {
	return meta.KindOf(err) == metav1.Kind_KIND_QUOTA && meta.NounOf(err) == metav1.Noun_NOUN_PROJECT
}

// Admit refuses and ends an upload that the quota will have no room for at the end of this attempt. d may be empty.
func (a *Attempt) Admit(ctx context.Context, d meta.Digest) error { return a.admit(ctx, d, a.end) }

// admit refuses and ends an upload that the quota has no room for at this size; -1 is unknown, as is an empty digest. Only the
// latest state refuses. What cannot be judged here is left to Apply.
func (a *Attempt) admit(ctx context.Context, d meta.Digest, size int64) error {
	if !a.metered || size < 0 {
		return nil
	}
	judge := func(v *meta.View) error {
		s, err := a.standing(v)
		if err != nil || v.Stale() {
			return err
		}
		costs := size
		if d == "" && size <= s.Used {
			costs = 0 // it may turn out to be a layer that the project has
		}
		return v.Quotas().AdmitUpload(a.repository, d, costs, size-a.saved.Size)
	}
	if !OverQuota(a.cfg.Ledger.View(ctx, meta.Read{Local: true}, judge)) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.ProposeTimeout)
	defer cancel()
	if err := a.cfg.Ledger.View(ctx, meta.Read{}, judge); OverQuota(err) {
		return a.endIfOver(ctx, err)
	}
	return nil
}

// endIfOver ends the upload if err is a refusal by the quota, and answers err.
func (a *Attempt) endIfOver(ctx context.Context, err error, finished ...string) error {
	if OverQuota(err) && !a.dropped {
		a.discard(ctx, finished...)
		a.forgiveIfOver(ctx, err)
	}
	return err
}

// discard ends an upload whose bytes are refused. Cancelling condemns what was saved. The rest is removed here, with the finished
// object: no meter counts it, and some stores list no multipart uploads to the sweep of orphans.
func (a *Attempt) discard(ctx context.Context, finished ...string) {
	a.Abandon()
	a.drop(ctx)
	ctx, cancel := lasting(ctx)
	defer cancel()
	var left error
	if p := a.written; p.MultipartID != "" && a.unsaved(p.MultipartKey) {
		left = a.cfg.Store.AbortMultipart(ctx, p.MultipartKey, p.MultipartID)
	}
	keys := slices.Clone(finished)
	for _, piece := range a.written.Pieces {
		keys = append(keys, piece.Key)
	}
	if keys = slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return !a.unsaved(key) }); len(keys) > 0 {
		left = errors.Join(left, a.cfg.Store.Delete(ctx, keys...))
	}
	if left != nil {
		a.cfg.Log.InfoContext(ctx, "bytes of a rejected upload are left to garbage collection", "upload", a.id, "error", left)
	}
}

// unsaved says whether a key is this attempt's own and unknown to the ledger, so that nobody else can commit it (BLOB-6).
func (a *Attempt) unsaved(key string) bool {
	return strings.HasPrefix(key, a.keys.Key(0)) && key != a.saved.MultipartKey &&
		!slices.ContainsFunc(a.saved.Pieces, func(p blobs.Piece) bool { return p.Key == key })
}

func (t *target) standing(v *meta.View) (meta.Standing, error) {
	return v.Quotas().Of(meta.ProjectOf(t.repository))
}

// forgiveIfOver has the layers of a push that the quota refused count no longer, so that they keep out no push that fits.
func (t *target) forgiveIfOver(ctx context.Context, refusal error) {
	if !OverQuota(refusal) {
		return
	}
	var s meta.Standing
	err := t.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		s, err = t.standing(v)
		return err
	})
	if err == nil && s.Forgivable(refusal) {
		_ = t.confirm(ctx, &metav1.ConfirmContent{Repository: t.repository, Refused: true}) // else they count for their grace
	}
}
