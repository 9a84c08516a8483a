package push

import (
	"context"
	"errors"
	"io"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Content returns a blob from offset to its end. hashState is the marshaled hash of the bytes before offset, or nil. The caller
// of ResumeBlob closes the reader. An error that matches blobs.ErrCorrupt, also from the reader, means that the bytes so far are
// wrong.
type Content = func(offset int64, hashState []byte) (io.Reader, error)

// declaredTail is the number of final bytes for which a resumable attempt declares its length. A declared length reserves the
// part numbers of all remaining bytes, which are lost if the node dies. An unknown length reserves blobs.MaxUnsaved numbers,
// which the end of the largest layer does not have left.
const declaredTail = blobs.MaxUnsaved * (64 << 20)

// Resumes reports whether ResumeBlob saves the progress of a blob of this size.
func (r *Repository) Resumes(size int64) bool { return size > r.cfg.SaveBytes }

// ResumeBlob is like Blob for a source that can start at any offset. For a blob larger than Config.SaveBytes, it continues the
// upload that an earlier call on any node has left unfinished, for the same repository and actor. The digest is verified over the
// bytes of all calls. After a transient error, the upload stays open until it expires.
func (r *Repository) ResumeBlob(ctx context.Context, d meta.Digest, size int64, content Content) error {
	if !r.Resumes(size) {
		in, err := content(0, nil)
		if err != nil {
			return &ReadError{err}
		}
		return r.Blob(ctx, d, size, in)
	}
	if err := meta.ParseRepository(r.repository); err != nil {
		return err
	}
	if has, err := r.HasBlob(ctx, d); has || err != nil { // another attempt may have finished it
		return err
	}
	u, err := r.findOrOpen(ctx, d)
	if err != nil {
		return err
	}
	a := r.Attempt(u, -1)
	defer a.End()
	a.Saves = true
	a.HashFor(d)
	if a.offset > size { // the source reported another size before
		err = lostUpload(a.id, blobs.ErrCorrupt)
	} else if err = a.checkQuota(ctx, d, size); err == nil {
		err = a.receiveRest(ctx, size, content)
	}
	if err == nil {
		err = a.Commit(ctx, d)
	}
	return a.endResumable(ctx, err)
}

// SavedBytes returns the offset at which ResumeBlob would continue a blob.
func (r *Repository) SavedBytes(ctx context.Context, d meta.Digest) (int64, error) {
	u, err := r.findUnfinished(ctx, d)
	if u == nil {
		return 0, err
	}
	return u.GetOffset(), err
}

func (r *Repository) uploadPrefix(d meta.Digest) string {
	return meta.UploadPrefix(r.caller.Envelope.GetActor().GetName(), r.repository, r.cfg.StoreName, d.String())
}

// findUnfinished returns the upload that ResumeBlob has left open, or nil. The state machine rejects the steps of an upload that
// this node has read from an outdated state.
func (r *Repository) findUnfinished(ctx context.Context, d meta.Digest) (u *Upload, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.ProposeTimeout)
	defer cancel()
	err = r.cfg.Ledger.View(ctx, meta.Read{ForWrite: true}, func(v *meta.View) error {
		id, err := v.FurthestUpload(r.uploadPrefix(d))
		if id != "" {
			u, err = r.Upload(v, id)
		}
		return err
	})
	return u, err
}

func (r *Repository) findOrOpen(ctx context.Context, d meta.Digest) (*Upload, error) {
	if err := r.cfg.Admit(ctx); err != nil {
		return nil, err
	}
	if u, err := r.findUnfinished(ctx, d); u != nil || err != nil {
		return u, err
	}
	prefix := r.uploadPrefix(d)
	id := prefix + randomName()[len(prefix):]
	res, err := r.propose(ctx, &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
		Repository: r.repository, Id: id, Algorithm: uint32(d.Algorithm()), Store: r.cfg.StoreName,
	}}})
	if err != nil {
		return nil, err
	}
	u := &Upload{ID: id, Upload: &metav1.Upload{Revision: res.GetUpload().GetRevision(), Algorithm: uint32(d.Algorithm())}}
	return u, r.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { return r.loadEpochAndQuota(v, u) })
}

// receiveRest stores the content from the attempt's offset up to size.
func (a *Attempt) receiveRest(ctx context.Context, size int64, content Content) error {
	if a.offset == size {
		return nil
	}
	in, err := content(a.offset, a.sum.state())
	if err != nil {
		return &ReadError{err}
	}
	if bulk := size - a.offset - declaredTail; bulk > 0 {
		if err := a.Receive(ctx, io.LimitReader(in, bulk)); err != nil {
			return err
		}
	}
	a.end = size
	return a.Receive(ctx, in)
}

// endResumable ends the attempt of ResumeBlob and returns its error. It cancels an upload that cannot be continued.
func (a *Attempt) endResumable(ctx context.Context, err error) error {
	defer a.Abandon()
	kind, noun := meta.KindOf(err), meta.NounOf(err)
	_, isReadErr := errors.AsType[*ReadError](err)
	switch {
	case err == nil, ctx.Err() != nil: // another save could overtake the next leader's attempt
	case isReadErr && errors.Is(err, blobs.ErrCorrupt):
		a.discard(ctx)
	case isReadErr:
		if keepErr := a.Keep(ctx); keepErr != nil {
			a.cfg.Log.DebugContext(ctx, "upload continues at its last save", "upload", a.id, "error", keepErr)
		}
	case kind == metav1.Kind_KIND_CONFLICT && noun == metav1.Noun_NOUN_UPLOAD:
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, noun, "upload %s: another attempt has continued it", a.id)
	case kind == metav1.Kind_KIND_UNKNOWN && noun == metav1.Noun_NOUN_UPLOAD:
		a.discard(ctx)
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, noun, "upload %s: it cannot be continued; the next attempt starts again", a.id)
	case kind == metav1.Kind_KIND_UNAVAILABLE, kind == metav1.Kind_KIND_OUTCOME_UNKNOWN, errors.Is(err, blobs.ErrUnavailable):
	case kind == metav1.Kind_KIND_FROZEN, kind == metav1.Kind_KIND_DENIED: // a paused mirror is denied
	default:
		a.discard(ctx)
	}
	return err
}
