package push

import (
	"bytes"
	"cmp"
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/api/internal/uploadid"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A deferred upload has no row until its first bytes arrive. If they are few, the command that saves or commits them also
// opens the upload, which saves one proposal. The state machine rejects that command if garbage collection may have
// seen the unrecorded bytes (GC-1). They are then written again, so the attempt keeps a copy.

// smallBody is the largest request body that is stored before its upload is recorded, in bytes.
const smallBody = 64 << 10

// deferral is the state of an attempt whose upload has no row yet.
type deferral struct {
	// index is that of a view which preceded the attempt. collecting is true if garbage collection was running in it.
	index      uint64
	collecting bool
	// body is a copy of the bytes that the attempt has written.
	body []byte
}

// Defers reports whether Start can be used instead of Open.
func (r *Repository) Defers(algorithm byte) bool {
	return r.cfg.UploadKeys != nil && algorithm == meta.SHA256
}

// Start starts a deferred upload, without a proposal. v must be a linearizable view. If the cluster version has no deferred
// uploads, or if Open would be rejected, it returns an empty ID. The caller must then call Open.
func (r *Repository) Start(ctx context.Context, v *meta.View) (id string, err error) {
	if err := r.cfg.Admit(ctx); err != nil || !v.DeferredUploads() {
		return "", err
	}
	if id, err = uploadid.New(v, r.cfg.UploadKeys(), r.repository, r.caller.Envelope.GetActor().GetName()); err != nil {
		return "", err
	}
	cmd := r.openCommand(id, meta.SHA256)
	cmd.Envelope = r.caller.Envelope
	if _, rejection := v.Try(cmd); rejection != nil {
		id = ""
	}
	return id, nil
}

// startedUpload returns the empty upload of an ID that Start returned to this caller or to an anonymous one. Otherwise it
// returns nil.
func (r *Repository) startedUpload(v *meta.View, id string) (*Upload, error) {
	if r.cfg.UploadKeys == nil || v.HasUploadRow(id) {
		return nil, nil
	}
	for _, owner := range []string{r.caller.Envelope.GetActor().GetName(), ""} {
		if _, ok := uploadid.Started(v, r.cfg.UploadKeys(), r.repository, owner, id); !ok {
			continue
		}
		collection, err := v.Collection()
		if err != nil {
			return nil, err
		}
		u := &Upload{ID: id, Upload: &metav1.Upload{Repository: r.repository, Store: r.cfg.StoreName, Algorithm: uint32(meta.SHA256)}}
		u.deferred = &deferral{index: v.Index(), collecting: collection.GetRunning() != nil}
		return u, r.loadEpochAndQuota(v, u)
	}
	return nil, nil
}

// CancelUpload is like Cancel, and also cancels a deferred upload.
func (r *Repository) CancelUpload(ctx context.Context, u *Upload) error {
	a := r.Attempt(u, 0)
	defer a.End()
	return a.recordAndCancel(ctx)
}

// recordAndCancel cancels the upload. A deferred one needs a row for that, because its ID would otherwise stay valid.
// During a freeze it can get none, but it also holds no bytes.
func (a *Attempt) recordAndCancel(ctx context.Context) error {
	switch err := a.recordUpload(ctx); {
	case meta.KindOf(err) == metav1.Kind_KIND_FROZEN:
		if err = a.cancel(ctx, a.id); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN { // another request may have recorded it
			return err
		}
		return nil
	case err != nil && meta.KindOf(err) != metav1.Kind_KIND_CONFLICT:
		return err
	}
	return a.cancel(ctx, a.id)
}

// recordUpload proposes OpenUpload if the upload is deferred. An interrupted request may have recorded it meanwhile, so an
// unwritten row is accepted too.
func (a *Attempt) recordUpload(ctx context.Context) error {
	if a.deferred == nil {
		return nil
	}
	res, err := a.propose(ctx, a.openCommand(a.id, meta.SHA256))
	if err == nil {
		a.deferred, a.revision = nil, res.GetUpload().GetRevision()
	}
	if meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.ProposeTimeout)
	defer cancel()
	return a.cfg.Ledger.View(ctx, meta.Read{ForWrite: true}, func(v *meta.View) error {
		row, readErr := v.Upload(a.id)
		if readErr != nil || !meta.IsUnwritten(row) {
			return cmp.Or(readErr, err)
		}
		a.deferred, a.revision = nil, row.GetRevision()
		return nil
	})
}

// bufferOrRecord reads the body of a deferred upload into memory if it is small, and otherwise records the upload. It
// returns a reader that yields the same bytes and error as in would have.
func (a *Attempt) bufferOrRecord(ctx context.Context, in io.Reader) (io.Reader, error) {
	if a.deferred == nil || a.deferred.collecting || a.end > smallBody {
		return in, a.recordUpload(ctx)
	}
	body := bytes.NewBuffer(make([]byte, 0, max(a.end, 0)+bytes.MinRead))
	n, err := body.ReadFrom(io.LimitReader(in, smallBody+1))
	switch {
	case err != nil:
		in = failedReader{err}
	case n <= smallBody:
		a.deferred.body = body.Bytes()
		return body, nil
	}
	return io.MultiReader(body, in), a.recordUpload(ctx)
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// deferredOpen returns the field with which a save or commit also opens the upload, or nil if the upload has a row.
func (a *Attempt) deferredOpen() *metav1.DeferredOpen {
	if a.deferred == nil {
		return nil
	}
	return &metav1.DeferredOpen{Store: a.cfg.StoreName, Algorithm: uint32(meta.SHA256), WrittenAfter: a.deferred.index}
}

// rewriteIfCollected calls step, which saves or commits the written bytes. If garbage collection has overlapped with
// them, it records the upload, writes them under a new key and calls step again. The first copy is an orphan.
func (a *Attempt) rewriteIfCollected(ctx context.Context, step func() error) error {
	err := step()
	if a.deferred == nil || meta.KindOf(err) != metav1.Kind_KIND_PRECONDITION || meta.NounOf(err) != metav1.Noun_NOUN_CYCLE {
		return err
	}
	body := a.deferred.body
	if err := a.recordUpload(ctx); err != nil {
		return err
	}
	a.End()
	a.keys.Attempt, a.endKeys = a.cfg.Attempts.Begin()
	a.offset, a.written, a.checkpoints, a.sum = 0, blobs.Progress{}, nil, NewSum(a.sum.algorithm)
	a.storeID, a.second = 0, secondCopy{}
	if len(body) > 0 {
		if err := a.write(ctx, body); err != nil {
			a.Abandon()
			return err
		}
	}
	return step()
}
