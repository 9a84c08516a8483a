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

// The state machine enforces quotas (META-12). This file checks them early, to avoid transferring and storing bytes that
// would be rejected.

// OverQuota reports whether err comes from a project's quota. Rate limit errors have the same kind, but do not match.
func OverQuota(err error) bool {
	return meta.KindOf(err) == metav1.Kind_KIND_QUOTA && meta.NounOf(err) == metav1.Noun_NOUN_PROJECT
}

// Admit cancels the upload and returns an error if it would exceed the quota by the end of this attempt. d may be empty.
func (a *Attempt) Admit(ctx context.Context, d meta.Digest) error { return a.checkQuota(ctx, d, a.end) }

// checkQuota cancels the upload and returns an error if it would exceed the quota at this size. An unknown size is -1,
// and an unknown digest is empty. A rejection is always confirmed against the latest state. Cases that cannot be decided
// here are left to the state machine.
func (a *Attempt) checkQuota(ctx context.Context, d meta.Digest, size int64) error {
	if !a.hasQuota || size < 0 {
		return nil
	}
	check := func(v *meta.View) error {
		s, err := a.quotaUsage(v)
		if err != nil || v.Stale() {
			return err
		}
		cost := size
		if d == "" && size <= s.Used {
			cost = 0 // the project may already have this layer
		}
		return v.Quotas().AdmitUpload(a.repository, d, cost, size-a.saved.Size)
	}
	if !OverQuota(a.cfg.Ledger.View(ctx, meta.Read{Local: true}, check)) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.ProposeTimeout)
	defer cancel()
	if err := a.cfg.Ledger.View(ctx, meta.Read{}, check); OverQuota(err) {
		return a.cancelIfOverQuota(ctx, err)
	}
	return nil
}

// cancelIfOverQuota cancels the upload if err is a quota error. It returns err.
func (a *Attempt) cancelIfOverQuota(ctx context.Context, err error, finished ...string) error {
	if OverQuota(err) && !a.cancelled {
		a.discard(ctx, finished...)
		a.releaseIfOverQuota(ctx, err)
	}
	return err
}

// discard cancels a rejected upload, which marks its saved bytes for deletion. It deletes the unsaved bytes and the
// finished object itself, because no quota counts them and some stores do not list multipart uploads for the orphan
// sweep.
func (a *Attempt) discard(ctx context.Context, finished ...string) {
	a.Abandon()
	a.cancelUpload(ctx)
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	err := a.deleteUnsaved(ctx, a.store, a.written, finished)
	if a.second.active() {
		err = errors.Join(err, a.deleteUnsaved(ctx, a.second.Store, a.second.written, finished))
	}
	if err != nil {
		a.cfg.Log.InfoContext(ctx, "bytes of a rejected upload are left to garbage collection", "upload", a.id, "error", err)
	}
}

func (a *Attempt) deleteUnsaved(ctx context.Context, store blobs.Store, p blobs.Progress, finished []string) (err error) {
	if p.MultipartID != "" && a.isUnsaved(p.MultipartKey) {
		err = store.AbortMultipart(ctx, p.MultipartKey, p.MultipartID)
	}
	keys := slices.Clone(finished)
	for _, piece := range p.Pieces {
		keys = append(keys, piece.Key)
	}
	keys = slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return !a.isUnsaved(key) })
	if len(keys) > 0 {
		err = errors.Join(err, store.Delete(ctx, keys...))
	}
	return err
}

// isUnsaved reports whether key belongs to this attempt and is not in the metadata, so that no other attempt can commit
// it (BLOB-6).
func (a *Attempt) isUnsaved(key string) bool {
	return strings.HasPrefix(key, a.keys.Key(0)) && key != a.saved.MultipartKey &&
		!slices.ContainsFunc(a.saved.Pieces, func(p blobs.Piece) bool { return p.Key == key })
}

func (t *target) quotaUsage(v *meta.View) (meta.Standing, error) {
	return v.Quotas().Of(meta.ProjectOf(t.repository))
}

// releaseIfOverQuota stops counting the layers of a push that the quota rejected, so that they do not block pushes that
// fit.
func (t *target) releaseIfOverQuota(ctx context.Context, pushErr error) {
	if !OverQuota(pushErr) {
		return
	}
	var s meta.Standing
	err := t.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		s, err = t.quotaUsage(v)
		return err
	})
	if err == nil && s.Forgivable(pushErr) {
		// On failure they count until their grace period ends.
		_ = t.confirm(ctx, &metav1.ConfirmContent{Repository: t.repository, Refused: true})
	}
}
