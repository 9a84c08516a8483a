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

// HashFor hashes by the algorithm that is claimed, where nothing was hashed yet.
// With another one the state of an upload in progress is of no use (BLOB-4).
func (a *Attempt) HashFor(d meta.Digest) {
	switch {
	case a.offset == 0:
		a.sum = NewSum(d.Algorithm())
	case a.sum != nil && a.sum.algorithm != d.Algorithm():
		a.sum = nil
	}
}

// Commit makes the bytes of the attempt the blob d. Bytes of another digest end the upload.
func (a *Attempt) Commit(ctx context.Context, d meta.Digest) error {
	cmd, err := a.finishBytes(ctx, d)
	if err != nil {
		return err
	}
	if _, err = a.propose(ctx, &metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: cmd}}); err != nil {
		return a.endIfOver(ctx, err, cmd.GetKey())
	}
	a.cfg.Metrics.Pushed("blobs")
	return nil
}

// finishBytes verifies the digest, makes the bytes one object and answers the
// command that commits it. A mismatch cancels the upload: these bytes are nobody's.
func (a *Attempt) finishBytes(ctx context.Context, d meta.Digest) (*metav1.CommitUpload, error) {
	p, err := a.closeOut(ctx)
	if err != nil {
		return nil, err
	}
	if a.sum != nil {
		if err := a.verify(ctx, d); err != nil {
			return nil, err
		}
	}
	if err := a.share(ctx, p); err != nil {
		return nil, err
	}
	began := time.Now()
	done, err := a.cfg.Store.Finish(ctx, a.keys, p)
	a.cfg.Timing(ctx, "store", time.Since(began))
	if err != nil {
		return nil, lostUpload(a.id, fmt.Errorf("finish upload %s: %w", a.id, err))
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
		Id: a.id, Repository: a.repository, Revision: a.revision, Digest: d.Bytes(),
		Size: done.Size, Key: done.Key, Completed: done.Completed,
	}, nil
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

// rehash reads the finished object: for a hash state that could not travel, or
// an algorithm that was not known while the bytes came (BLOB-4).
func (a *Attempt) rehash(ctx context.Context, done blobs.Finished, algorithm byte) (*Sum, error) {
	s := NewSum(algorithm)
	in, err := a.cfg.Store.Open(ctx, done.Key, 0, done.Size)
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

// share saves p before it is finished, if other attempts may finish the same multipart
// upload. A Finish whose answer was lost is known by its length alone: so only what the ledger
// accepted may be finished, of which there is one of each length. Without this, two requests that
// end one upload with other bytes of one length would commit the digest of the one with the bytes of the other.
func (a *Attempt) share(ctx context.Context, p blobs.Progress) error {
	if a.saved.MultipartID == "" || p.Size == a.saved.Size {
		return nil
	}
	return a.record(ctx, p, 0)
}

// Holds says whether what is saved is d already.
func (a *Attempt) Holds(d meta.Digest) bool {
	if a.sum == nil || a.offset == 0 {
		return false
	}
	computed, err := a.sum.Digest()
	return err == nil && computed == d
}
