package adopted

import (
	"context"
	"errors"
	"fmt"
	"io"

	digest "github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// readSize is how much is read at once, in bytes.
const readSize = 256 << 10

// sound is the fault of a blob that has none.
const sound = metav1.BlobFault_BLOB_FAULT_UNSPECIFIED

// storeWorker is the work on one batch.
type storeWorker struct {
	pass  *pass
	store *Store
	batch *batch
}

// each calls fn for the blobs, a few at once. It ends early only with an error that the others would meet too.
func (j storeWorker) each(ctx context.Context, fn func(context.Context, meta.AdoptedBlob) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for _, blob := range j.batch.blobs {
		group.Go(func() error {
			if err := j.pass.blobs.Wait(ctx); err != nil {
				return err
			}
			err := fn(ctx, blob)
			if err == nil {
				return nil
			}
			err = fmt.Errorf("layer %s: %w", blob.Digest, err)
			if ctx.Err() != nil || errors.Is(err, blobs.ErrRefused) || errors.Is(err, blobs.ErrNoRoom) {
				return err
			}
			j.batch.mu.Lock()
			defer j.batch.mu.Unlock()
			j.batch.failed = err
			return nil
		})
	}
	return group.Wait()
}

// verify computes the digest of a blob in the old store, and notes what it finds.
func (j storeWorker) verify(ctx context.Context, blob meta.AdoptedBlob) error {
	fault, err := j.examine(ctx, blob)
	if err == nil && fault != sound {
		err = j.pass.MayBeLost(ctx, j.store.Name, blob.GetKey(), blob.GetSize())
	}
	if err == nil {
		j.batch.found(blob, fault)
	}
	return err
}

// examine calls bytes wrong only if they come the same twice: what spoils bytes on their way spoils others each time.
func (j storeWorker) examine(ctx context.Context, blob meta.AdoptedBlob) (metav1.BlobFault, error) {
	first, err := j.read(ctx, j.store.Blobs, blob.GetKey(), blob, io.Discard)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return metav1.BlobFault_BLOB_FAULT_MISSING, nil
	case err != nil:
		if size, unknown := j.store.Blobs.Stat(ctx, blob.GetKey()); unknown == nil && size < blob.GetSize() {
			return metav1.BlobFault_BLOB_FAULT_WRONG, nil
		}
		return sound, err
	case first == blob.Digest.String():
		return sound, nil
	}
	second, err := j.read(ctx, j.store.Blobs, blob.GetKey(), blob, io.Discard)
	if err == nil && second != first {
		err = errors.New("its content differs on every read: check the network and any proxy between this node and the store")
	}
	return metav1.BlobFault_BLOB_FAULT_WRONG, err
}

// read passes as many bytes of an object as the blob has to w, at the pace, and answers their digest.
func (j storeWorker) read(ctx context.Context, from blobs.Source, key string, blob meta.AdoptedBlob, w io.Writer) (string, error) {
	r, err := from.Open(ctx, key, 0, blob.GetSize())
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Close() }() // only read
	sum := digest.Digest(blob.Digest.String()).Algorithm().Digester()
	w = io.MultiWriter(sum.Hash(), w)
	buffer := make([]byte, min(blob.GetSize(), readSize))
	for left := blob.GetSize(); left > 0; left -= readSize {
		some := buffer[:min(left, readSize)]
		if err := j.pass.bytes.WaitN(ctx, len(some)); err != nil {
			return "", err
		}
		if _, err := io.ReadFull(r, some); err != nil {
			return "", fmt.Errorf("read %s: %w", key, err)
		}
		if _, err := w.Write(some); err != nil {
			return "", err
		}
	}
	return sum.Digest().String(), nil
}

// errDiffers ends a copy whose bytes are not those of the digest.
var errDiffers = errors.New("the copy has a different digest")

// settle copies a blob under an upload (ADOPTED-4): inside the store where that can be done, else through this node.
func (j storeWorker) settle(ctx context.Context, blob meta.AdoptedBlob, upload string) error {
	key, err := j.attempt(ctx, blob, upload, j.copyInside)
	if err != nil && ctx.Err() == nil {
		if !errors.Is(err, blobs.ErrUnsupported) {
			j.pass.cfg.Log.DebugContext(ctx, "copying an imported blob through this node", "digest", blob.Digest.String(), "why", err)
		}
		key, err = j.attempt(ctx, blob, upload, j.copyThrough)
	}
	if err == nil {
		j.batch.mu.Lock()
		defer j.batch.mu.Unlock()
		j.batch.copied = append(j.batch.copied, &metav1.CopiedBlob{Digest: blob.Digest.Bytes(), Size: blob.GetSize(), Key: key})
		return nil
	}
	if errors.Is(err, errDiffers) || errors.Is(err, blobs.ErrNotFound) || errors.Is(err, io.ErrUnexpectedEOF) {
		if fault, unknown := j.examine(ctx, blob); unknown == nil && fault != sound {
			if err = j.pass.MayBeLost(ctx, j.store.Name, blob.GetKey(), blob.GetSize()); err == nil {
				j.batch.found(blob, fault)
			}
		}
	}
	return err
}

// attempt tries one way to copy, under a name of its own (BLOB-6), and removes what that leaves if it fails.
func (j storeWorker) attempt(ctx context.Context, blob meta.AdoptedBlob, upload string, way func(context.Context, meta.AdoptedBlob, blobs.Name) (string, error)) (string, error) {
	to := blobs.Name{Epoch: j.batch.epoch, Upload: upload, Attempt: randomName()}
	key, err := way(ctx, blob, to)
	if err != nil && !errors.Is(err, blobs.ErrUnsupported) {
		_ = j.pass.cfg.Own.Delete(ctx, to.Key(0)) // what stays is an orphan, which garbage collection finds
	}
	return key, err
}

func (j storeWorker) copyInside(ctx context.Context, blob meta.AdoptedBlob, to blobs.Name) (string, error) {
	if j.store.Copy == nil {
		return "", blobs.ErrUnsupported
	}
	key, err := j.store.Copy(ctx, blob.GetKey(), blob.GetSize(), to)
	if err != nil || !blob.Unverified {
		return key, err
	}
	computed, err := j.read(ctx, j.pass.cfg.Own, key, blob, io.Discard)
	if err == nil && computed != blob.Digest.String() {
		err = errDiffers
	}
	return key, err
}

func (j storeWorker) copyThrough(ctx context.Context, blob meta.AdoptedBlob, to blobs.Name) (string, error) {
	own := j.pass.cfg.Own
	w, err := own.Writer(ctx, blobs.Attempt{Name: to, Length: blob.GetSize()})
	if err != nil {
		return "", err
	}
	defer w.Abandon()
	computed, err := j.read(ctx, j.store.Blobs, blob.GetKey(), blob, w)
	if err != nil {
		return "", err
	}
	if computed != blob.Digest.String() {
		return "", errDiffers
	}
	p, err := w.Close(ctx)
	if err != nil {
		return "", err
	}
	done, err := own.Finish(ctx, to, p)
	if err == nil && done.Size != blob.GetSize() {
		err = fmt.Errorf("the store has %d bytes of %d: %w", done.Size, blob.GetSize(), blobs.ErrCorrupt)
	}
	return done.Key, err
}
