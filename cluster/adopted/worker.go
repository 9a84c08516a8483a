package adopted

import (
	"context"
	"errors"
	"fmt"
	"io"

	digest "github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// readSize is the size of one read, in bytes.
const readSize = 256 << 10

// noFault is the fault value of an intact blob.
const noFault = metav1.BlobFault_BLOB_FAULT_UNSPECIFIED

// storeWorker processes one batch.
type storeWorker struct {
	pass  *pass
	store *Store
	batch *batch
}

// each calls fn for the blobs of the batch, several at a time. It stops early only for an error that would affect all
// blobs.
func (sw storeWorker) each(ctx context.Context, fn func(context.Context, meta.AdoptedBlob) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for _, blob := range sw.batch.blobs {
		group.Go(func() error {
			if err := sw.pass.blobLimiter.Wait(ctx); err != nil {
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
			sw.batch.mu.Lock()
			defer sw.batch.mu.Unlock()
			sw.batch.lastErr = err
			return nil
		})
	}
	return group.Wait()
}

// verify checks the digest of a blob in the old store and records the result in the batch.
func (sw storeWorker) verify(ctx context.Context, blob meta.AdoptedBlob) error {
	fault, err := sw.findFault(ctx, blob)
	if err == nil && fault != noFault {
		err = sw.pass.MayBeLost(ctx, sw.store.Name, blob.GetKey(), blob.GetSize())
	}
	if err == nil {
		sw.batch.addResult(blob, fault)
	}
	return err
}

// findFault reads a blob and returns its fault, if any. Content counts as wrong only if two reads have the same wrong
// digest, because corruption in transit differs each time.
func (sw storeWorker) findFault(ctx context.Context, blob meta.AdoptedBlob) (metav1.BlobFault, error) {
	first, err := sw.read(ctx, sw.store.Blobs, blob.GetKey(), blob, io.Discard)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return metav1.BlobFault_BLOB_FAULT_MISSING, nil
	case err != nil:
		if size, checkErr := sw.store.Blobs.Stat(ctx, blob.GetKey()); checkErr == nil && size < blob.GetSize() {
			return metav1.BlobFault_BLOB_FAULT_WRONG, nil
		}
		return noFault, err
	case first == blob.Digest.String():
		return noFault, nil
	}
	second, err := sw.read(ctx, sw.store.Blobs, blob.GetKey(), blob, io.Discard)
	if err == nil && second != first {
		err = errors.New("its content differs on every read: check the network and any proxy between this node and the store")
	}
	return metav1.BlobFault_BLOB_FAULT_WRONG, err
}

// read copies the first blob.Size bytes of an object to w, within the rate limit, and returns their digest.
func (sw storeWorker) read(ctx context.Context, from blobs.Source, key string, blob meta.AdoptedBlob, w io.Writer) (string, error) {
	r, err := from.Open(ctx, key, 0, blob.GetSize())
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Close() }() // read-only, so the error does not matter
	sum := digest.Digest(blob.Digest.String()).Algorithm().Digester()
	w = io.MultiWriter(sum.Hash(), w)
	buffer := make([]byte, min(blob.GetSize(), readSize))
	for left := blob.GetSize(); left > 0; left -= readSize {
		chunk := buffer[:min(left, readSize)]
		if err := sw.pass.byteLimiter.WaitN(ctx, len(chunk)); err != nil {
			return "", err
		}
		if _, err := io.ReadFull(r, chunk); err != nil {
			return "", fmt.Errorf("read %s: %w", key, err)
		}
		if _, err := w.Write(chunk); err != nil {
			return "", err
		}
	}
	return sum.Digest().String(), nil
}

// errDigestMismatch means that a copy does not match the blob's digest.
var errDigestMismatch = errors.New("the copy has a different digest")

// migrate copies a blob as part of an upload (ADOPTED-4), with a server-side copy if possible and otherwise through this
// node.
func (sw storeWorker) migrate(ctx context.Context, blob meta.AdoptedBlob, upload string) error {
	key, err := sw.attempt(ctx, blob, upload, sw.copyServerSide)
	if err != nil && ctx.Err() == nil {
		if !errors.Is(err, blobs.ErrUnsupported) {
			sw.pass.cfg.Log.DebugContext(ctx, "copying an imported blob through this node", "digest", blob.Digest.String(), "why", err)
		}
		key, err = sw.attempt(ctx, blob, upload, sw.copyThroughNode)
	}
	if err == nil {
		sw.batch.mu.Lock()
		defer sw.batch.mu.Unlock()
		sw.batch.copied = append(sw.batch.copied, &metav1.CopiedBlob{Digest: blob.Digest.Bytes(), Size: blob.GetSize(), Key: key})
		return nil
	}
	if errors.Is(err, errDigestMismatch) || errors.Is(err, blobs.ErrNotFound) || errors.Is(err, io.ErrUnexpectedEOF) {
		if fault, checkErr := sw.findFault(ctx, blob); checkErr == nil && fault != noFault {
			if err = sw.pass.MayBeLost(ctx, sw.store.Name, blob.GetKey(), blob.GetSize()); err == nil {
				sw.batch.addResult(blob, fault)
			}
		}
	}
	return err
}

// attempt tries one copy method under a unique name (BLOB-6), and deletes the partial result if it fails.
func (sw storeWorker) attempt(ctx context.Context, blob meta.AdoptedBlob, upload string, method func(context.Context, meta.AdoptedBlob, blobs.Name) (string, error)) (string, error) {
	to := blobs.Name{Epoch: sw.batch.epoch, Upload: upload, Attempt: job.NewID()}
	key, err := method(ctx, blob, to)
	if err != nil && !errors.Is(err, blobs.ErrUnsupported) {
		_ = sw.pass.cfg.Own.Delete(ctx, to.Key(0)) // If this fails, garbage collection deletes the orphan.
	}
	return key, err
}

func (sw storeWorker) copyServerSide(ctx context.Context, blob meta.AdoptedBlob, to blobs.Name) (string, error) {
	if sw.store.Copy == nil {
		return "", blobs.ErrUnsupported
	}
	key, err := sw.store.Copy(ctx, blob.GetKey(), blob.GetSize(), to)
	if err != nil || !blob.Unverified {
		return key, err
	}
	computed, err := sw.read(ctx, sw.pass.cfg.Own, key, blob, io.Discard)
	if err == nil && computed != blob.Digest.String() {
		err = errDigestMismatch
	}
	return key, err
}

func (sw storeWorker) copyThroughNode(ctx context.Context, blob meta.AdoptedBlob, to blobs.Name) (string, error) {
	target := sw.pass.cfg.Own
	w, err := target.Writer(ctx, blobs.Attempt{Name: to, Length: blob.GetSize()})
	if err != nil {
		return "", err
	}
	defer w.Abandon()
	computed, err := sw.read(ctx, sw.store.Blobs, blob.GetKey(), blob, w)
	if err != nil {
		return "", err
	}
	if computed != blob.Digest.String() {
		return "", errDigestMismatch
	}
	p, err := w.Close(ctx)
	if err != nil {
		return "", err
	}
	done, err := target.Finish(ctx, to, p)
	if err == nil && done.Size != blob.GetSize() {
		err = fmt.Errorf("the store has %d bytes of %d: %w", done.Size, blob.GetSize(), blobs.ErrCorrupt)
	}
	return done.Key, err
}
