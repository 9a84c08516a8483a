package adopted

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// noFault is the fault value of an intact blob.
const noFault = metav1.BlobFault_BLOB_FAULT_UNSPECIFIED

// storeWorker processes one batch.
type storeWorker struct {
	pass  *pass
	store *Store
	batch *batch
	// attemptPrefix starts the names of the copies.
	attemptPrefix string
}

// each calls fn for the blobs of the batch, several at a time. It stops early only for an error that would affect all
// blobs.
func (sw storeWorker) each(ctx context.Context, fn func(context.Context, meta.AdoptedBlob) error) error {
	// Each layer reports its own progress, because a server-side copy is allowed more time than a read.
	health.Schedule(ctx, time.Time{}, time.Time{})
	defer health.Progress(ctx)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for _, blob := range sw.batch.blobs {
		group.Go(func() error {
			if err := sw.pass.blobLimiter.Wait(ctx); err != nil {
				return err
			}
			layerCtx, finish := context.WithCancel(ctx)
			defer finish()
			layerCtx = health.Part(layerCtx, "layer "+blob.Digest.String())
			health.Progress(layerCtx)
			err := fn(layerCtx, blob)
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
	found, err := sw.pass.resuming("").Check(ctx, sw.store.Blobs, layerAt(blob.GetKey(), blob))
	fault := faults[found]
	if err == nil && fault != noFault {
		err = sw.pass.MayBeLost(ctx, sw.store.Name, blob.GetKey(), blob.GetSize())
	}
	if err == nil {
		sw.batch.addResult(blob, fault)
	}
	return err
}

// faults maps the faults of package paced to those in the metadata.
var faults = map[paced.Fault]metav1.BlobFault{
	paced.Intact: noFault, paced.Missing: metav1.BlobFault_BLOB_FAULT_MISSING, paced.Wrong: metav1.BlobFault_BLOB_FAULT_WRONG,
}

func layerAt(key string, blob meta.AdoptedBlob) paced.Layer {
	return paced.Layer{Key: key, Digest: blob.Digest.String(), Size: blob.GetSize()}
}

// migrate copies a blob as part of an upload (ADOPTED-4), with a server-side copy if possible and otherwise through this
// node.
func (sw storeWorker) migrate(ctx context.Context, blob meta.AdoptedBlob, upload string) error {
	key, err := sw.attempt(ctx, blob, upload, sw.copyServerSide)
	if err != nil && ctx.Err() == nil {
		if !errors.Is(err, blobs.ErrUnsupported) {
			sw.pass.cfg.Log.DebugContext(ctx, "copying an imported blob through this node", "digest", blob.Digest.String(), "why", err)
		}
		if sw.pass.isLarge(sw.batch) && sw.pass.cfg.OwnKeys != nil {
			key, err = sw.copyLarge(ctx, blob, upload)
		} else {
			key, err = sw.attempt(ctx, blob, upload, sw.copyThroughNode)
		}
	}
	if err == nil {
		sw.batch.mu.Lock()
		defer sw.batch.mu.Unlock()
		sw.batch.copied = append(sw.batch.copied, &metav1.CopiedBlob{Digest: blob.Digest.Bytes(), Size: blob.GetSize(), Key: key})
		return nil
	}
	if fault := faults[sw.pass.reader.SourceFault(ctx, err, sw.store.Blobs, layerAt(blob.GetKey(), blob))]; fault != noFault {
		if err = sw.pass.MayBeLost(ctx, sw.store.Name, blob.GetKey(), blob.GetSize()); err == nil {
			sw.batch.addResult(blob, fault)
		}
	}
	return err
}

// attempt tries one copy method under a unique name (BLOB-6), and deletes the partial result if it fails.
func (sw storeWorker) attempt(
	ctx context.Context,
	blob meta.AdoptedBlob,
	upload string,
	method func(context.Context, meta.AdoptedBlob, blobs.Name) (string, error),
) (string, error) {
	to := blobs.Name{Epoch: sw.batch.epoch, Upload: upload, Attempt: sw.attemptPrefix + job.NewID()[:16]}
	key, err := method(ctx, blob, to)
	if err != nil && !errors.Is(err, blobs.ErrUnsupported) {
		_ = sw.pass.cfg.Own.Delete(ctx, to.Key(0)) // If this fails, garbage collection deletes the orphan.
	}
	return key, err
}

// allowCopy gives the store the time to copy or assemble a blob, during which no progress is visible.
func allowCopy(ctx context.Context, blob meta.AdoptedBlob) {
	const minBytesPerSecond = 1 << 20
	health.Allow(ctx, time.Duration(blob.GetSize()/minBytesPerSecond)*time.Second)
}

func (sw storeWorker) copyServerSide(ctx context.Context, blob meta.AdoptedBlob, to blobs.Name) (string, error) {
	if sw.store.Copy == nil {
		return "", blobs.ErrUnsupported
	}
	allowCopy(ctx, blob)
	key, err := sw.store.Copy(ctx, blob.GetKey(), blob.GetSize(), to)
	if err != nil || !blob.Unverified {
		return key, err
	}
	return key, sw.pass.reader.Copy(ctx, io.Discard, sw.pass.cfg.Own, layerAt(key, blob))
}

func (sw storeWorker) copyThroughNode(ctx context.Context, blob meta.AdoptedBlob, to blobs.Name) (string, error) {
	target := sw.pass.cfg.Own
	w, err := target.Writer(ctx, blobs.Attempt{Name: to, Length: blob.GetSize()})
	if err != nil {
		return "", err
	}
	defer w.Abandon()
	if err := sw.pass.reader.Copy(ctx, w, sw.store.Blobs, layerAt(blob.GetKey(), blob)); err != nil {
		return "", err
	}
	allowCopy(ctx, blob)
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
