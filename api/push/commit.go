package push

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// HashFor prepares the attempt for a Commit of d, and selects the hash algorithm of d. If bytes were already hashed with
// another algorithm, that state is discarded and the finished object is hashed again (BLOB-4).
func (a *Attempt) HashFor(d meta.Digest) {
	a.last, a.claimed = true, d
	switch {
	case a.offset == 0:
		a.sum = NewSum(d.Algorithm())
	case a.sum != nil && a.sum.algorithm != d.Algorithm():
		a.sum = nil
	}
}

// Commit commits the upload's bytes as the blob d, and calls AwaitCopies. A digest mismatch cancels the upload.
func (a *Attempt) Commit(ctx context.Context, d meta.Digest) error {
	if err := a.rewriteIfCollected(ctx, func() error { return a.commit(ctx, d) }); err != nil {
		return err
	}
	return a.AwaitCopies(ctx, d)
}

// RepeatCommit gives the guarantees of Commit again for an upload that is already committed, including a new grace period (GC-8).
func (r *Repository) RepeatCommit(ctx context.Context, u *Upload, d meta.Digest) error {
	committed, err := meta.UnpackDigest(u.GetDigest())
	if err != nil {
		return err
	}
	if committed != d {
		return Mismatch(d, committed)
	}
	found, err := r.has(ctx, d, &metav1.ConfirmContent{Repository: r.repository, Blobs: [][]byte{d.Bytes()}}, func(v *meta.View) error {
		_, err := v.Blob(r.repository, d)
		return err
	})
	if err != nil {
		return err
	}
	if !found {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UPLOAD, "upload %s: its blob no longer exists, start over", u.ID)
	}
	return r.AwaitCopies(ctx, d)
}

func (a *Attempt) commit(ctx context.Context, d meta.Digest) error {
	cmd, err := a.finishBytes(ctx, d)
	if err != nil {
		a.discardIfStoreFull(ctx, err)
		return err
	}
	if err := a.proposeCommit(ctx, cmd); err != nil {
		return err
	}
	a.cfg.Metrics.Pushed("blobs")
	return nil
}

func (a *Attempt) proposeCommit(ctx context.Context, cmd *metav1.CommitUpload) error {
	_, err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: cmd}})
	if a.storeID != 0 && meta.KindOf(err) == metav1.Kind_KIND_CONFLICT && meta.NounOf(err) == metav1.Noun_NOUN_STORE {
		return lostUpload(a.id, blobs.ErrNotFound) // its store was removed; clients would not retry after a conflict
	}
	return a.cancelIfOverQuota(ctx, err, cmd.GetKey())
}

// finishBytes verifies the digest, completes the object in the store, and returns the commit command. A mismatch cancels
// the upload.
func (a *Attempt) finishBytes(ctx context.Context, d meta.Digest) (*metav1.CommitUpload, error) {
	if err := a.selectStores(ctx); err != nil {
		return nil, err
	}
	p, err := a.closeWriter(ctx)
	if err != nil {
		return nil, err
	}
	if a.sum != nil {
		if err := a.verify(ctx, d); err != nil {
			return nil, err
		}
	}
	if err := a.saveBeforeFinish(ctx, p); err != nil {
		return nil, err
	}
	if p.Parts, err = a.expandParts(ctx, a.id, a.partPages, p.Parts); err != nil {
		return nil, err
	}
	started := time.Now()
	done, err := a.store.Finish(ctx, a.keys, p)
	a.cfg.Timing(ctx, "store", time.Since(started))
	if err != nil {
		return nil, lostUpload(a.id, a.explainLimit(fmt.Errorf("finish upload %s: %w", a.id, err)))
	}
	if done.Size != p.Size {
		return nil, fmt.Errorf("finish upload %s: the store has %d bytes of %d", a.id, done.Size, p.Size)
	}
	if a.sum == nil {
		if a.sum, err = a.rehash(ctx, done, d.Algorithm()); err != nil {
			return nil, err
		}
		if err := a.verify(ctx, d); err != nil {
			return nil, err
		}
	}
	return &metav1.CommitUpload{
		Id: a.id, Repository: a.repository, Revision: a.revision, Digest: d.Bytes(), Open: a.deferredOpen(),
		Copies: a.finishCopies(ctx, p, done),
		Size:   done.Size, Key: done.Key, Completed: done.Completed, Superseded: piecesToProto(a.supersededUnsaved(p, done)),
	}, nil
}

// expandParts replaces the summary at the start of parts with the parts that it summarizes.
func (a *Attempt) expandParts(ctx context.Context, id string, pages uint32, parts []blobs.Part) ([]blobs.Part, error) {
	if pages == 0 {
		return parts, nil
	}
	// Pages never change, and this node has applied them, because it read the upload's row.
	err := a.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		paged, err := v.PagedParts(id, pages)
		parts = append(partsFromProto(paged), parts[1:]...)
		return err
	})
	return parts, err
}

// supersededUnsaved returns the pieces of p that are not in the metadata and that the finished object has replaced.
func (a *Attempt) supersededUnsaved(p blobs.Progress, done blobs.Finished) (pieces []blobs.Piece) {
	for _, piece := range p.Pieces {
		if p.Incremental && piece.Key != done.Key && a.isUnsaved(piece.Key) {
			pieces = append(pieces, piece)
		}
	}
	return pieces
}

// verify compares the computed digest with the claimed one (BLOB-2).
func (a *Attempt) verify(ctx context.Context, d meta.Digest) error {
	computed, err := a.sum.Digest()
	if err != nil {
		return err
	}
	if computed != d {
		a.discard(ctx)
		return Mismatch(d, computed)
	}
	return nil
}

// rehash reads and hashes the finished object. It is needed if the hash state could not be restored or the algorithm
// changed (BLOB-4).
func (a *Attempt) rehash(ctx context.Context, done blobs.Finished, algorithm byte) (*Sum, error) {
	s := NewSum(algorithm)
	in, err := a.store.Open(ctx, done.Key, 0, done.Size)
	if err != nil {
		return nil, fmt.Errorf("read %s again: %w", done.Key, err)
	}
	n, err := io.Copy(s, in)
	if cerr := in.Close(); err == nil {
		err = cerr
	}
	if err == nil && n != done.Size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, fmt.Errorf("read %s again: %w", done.Key, err)
	}
	return s, nil
}

// saveBeforeFinish saves p if other attempts could complete the same multipart upload. When the response to Finish is
// lost, the result is identified only by its length. So only progress that the metadata accepted may be finished, since
// that is unique for each length. Otherwise two requests that finish one upload with different bytes of equal length
// could commit one's digest with the other's bytes.
//
// It also saves a piece that was added to others, because Finish may then cut them to their lengths.
func (a *Attempt) saveBeforeFinish(ctx context.Context, p blobs.Progress) error {
	if !mustSave(a.saved, p) && !mustSave(a.second.saved, a.second.written) {
		return nil
	}
	return a.record(ctx, p, 0)
}

func mustSave(saved, p blobs.Progress) bool {
	addsPiece := saved.Incremental && len(p.Pieces) > max(1, len(saved.Pieces))
	return (saved.MultipartID != "" || addsPiece) && p.Size != saved.Size
}

// Holds reports whether the saved bytes already have the digest d.
func (a *Attempt) Holds(d meta.Digest) bool {
	if a.sum == nil || a.offset == 0 {
		return false
	}
	computed, err := a.sum.Digest()
	return err == nil && computed == d
}
