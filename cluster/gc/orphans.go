package gc

import (
	"context"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
)

// errHalted ends a phase early for one store. The cause has already been recorded as trouble.
var errHalted = errors.New("the phase is over")

// runOrphans deletes data in the store that the metadata does not record: data of upload attempts whose progress was
// rejected or never saved, writes that arrived after their key was swept, and multipart uploads whose ID was never saved.
//
//	list a page ─► open a view after the listing (GC-7) ─► prove ownership (GC-9) ─► delete
//
// Bytes that precede their upload's row are not accepted once a cycle has run (GC-1). A listed object therefore belongs
// either to an upload in the view or can never be committed. It is garbage unless its upload is open or its key has a
// row. It must also be older than Config.OrphanAge, and be sealed or released (GC-11).
//
// The phase also deletes old test objects, which the metadata never records.
func (r *cycleRun) runOrphans(ctx context.Context) error {
	original, resumeAt := r.Collector, r.loadCursor().Region
	defer func() { r.Collector = original }()
	for _, c := range original.perStore(ctx) {
		if c.region.Name != "" && c.region.Name < resumeAt {
			continue
		}
		r.Collector, r.failedInARow = c, 0
		if err := r.sweepOrphans(ctx); err != nil && !errors.Is(err, errHalted) {
			return err
		}
	}
	return r.finish(ctx)
}

func (r *cycleRun) sweepOrphans(ctx context.Context) error {
	if err := r.requireOwnership(ctx); err != nil {
		return err
	}
	epochs, err := r.epochs(ctx, r.row.GetForgetEpochs())
	if err != nil {
		return err
	}
	at := r.loadCursor()
	if i := slices.Index(epochs, at.Epoch); i >= 0 && at.Region == r.region.Name {
		epochs = epochs[i:]
	} else {
		at = cursor{}
	}
	for _, epoch := range epochs {
		if at.Epoch != epoch {
			at = cursor{Epoch: epoch}
		}
		if !at.Multiparts {
			if err := r.sweepOrphanObjects(ctx, at); err != nil {
				return err
			}
		}
		if err := r.sweepOrphanMultiparts(ctx, epoch); err != nil {
			return err
		}
	}
	return r.sweepTestObjects(ctx)
}

// requireOwnership returns errHalted unless the store is proved to belong to this cluster.
func (r *cycleRun) requireOwnership(ctx context.Context) error {
	err := r.raise(ctx, 0)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, ErrNotOwner):
		r.recordTrouble("skip deleting orphans (`pontoon gc take-ownership` takes ownership of the store)", err)
	case errors.Is(err, ErrPostponed):
		r.recordTrouble("postpone deletions", err)
	default:
		r.recordTrouble("read the ownership marker", err)
	}
	return errHalted
}

func (r *cycleRun) sweepOrphanObjects(ctx context.Context, at cursor) error {
	epoch := at.Epoch
	err := forEachPage(ctx, r.limits.page, r.listObjects(epoch, string(at.Key)), func(listed []blobs.Object) error {
		at.Key = []byte(listed[len(listed)-1].Key)
		orphans, leftovers, err := findOrphans(ctx, r.Collector, r.viewInCycle, epoch, listed, objectEntry)
		if err != nil {
			return callbackError{err}
		}
		for _, o := range leftovers {
			r.count.LeftoverKeys++
			r.count.LeftoverBytes += o.Size
		}
		return wrapCallbackError(r.deleteOrphanPage(ctx, at, orphans))
	})
	return r.handleListError(ctx, "list objects of epoch "+epoch, err)
}

// callbackError wraps an error from processing a page, to distinguish it from an error of the listing.
type callbackError struct{ error }

func (e callbackError) Unwrap() error { return e.error }

func wrapCallbackError(err error) error {
	if err == nil {
		return nil
	}
	return callbackError{err}
}

// handleListError records an error of the listing itself as trouble and returns errHalted. It passes other errors on.
func (r *cycleRun) handleListError(ctx context.Context, action string, err error) error {
	var callbackErr callbackError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.As(err, &callbackErr):
		return callbackErr.error
	}
	r.recordTrouble(action, err)
	return errHalted
}

// deleteOrphanPage deletes the orphans of one page and saves a checkpoint.
func (r *cycleRun) deleteOrphanPage(ctx context.Context, at cursor, orphans []blobs.Object) error {
	for chunk := range slices.Chunk(orphans, r.batchSize()) {
		if err := r.deleteOrphanBatch(ctx, chunk); err != nil {
			return err
		}
	}
	if len(orphans) > 0 {
		// Save the checkpoint now, because nothing else records these deletions.
		if err := r.checkpoint(ctx, at); err != nil {
			return err
		}
	} else if err := r.checkpointIfDue(ctx, at); err != nil {
		return err
	}
	return r.pause(ctx)
}

func (r *cycleRun) deleteOrphanBatch(ctx context.Context, orphans []blobs.Object) error {
	if err := r.requireOwnership(ctx); err != nil {
		return err
	}
	size := make(map[string]int64, len(orphans))
	keys := make([]string, 0, len(orphans))
	for _, o := range orphans {
		size[o.Key] = o.Size
		keys = append(keys, o.Key)
	}
	deleted, err := r.deleteKeys(ctx, keys)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for _, key := range deleted {
		r.count.OrphanKeys++
		r.count.OrphanBytes += size[key]
	}
	if err != nil {
		r.recordTrouble("delete orphans", err)
	}
	if r.countFailedDeletes(len(keys), len(deleted), err) {
		return errHalted
	}
	return nil
}

// sweepOrphanMultiparts aborts the multipart uploads of an epoch that can no longer be completed. Some stores list none.
func (r *cycleRun) sweepOrphanMultiparts(ctx context.Context, epoch string) error {
	at := cursor{Epoch: epoch, Multiparts: true}
	kept := 0
	err := forEachPage(ctx, r.limits.page, r.listMultiparts(epoch), func(listed []blobs.Multipart) error {
		orphans, leftovers, err := findOrphans(ctx, r.Collector, r.viewInCycle, epoch, listed, multipartEntry)
		if err != nil {
			return callbackError{err}
		}
		kept += len(leftovers)
		return wrapCallbackError(r.abortOrphans(ctx, at, orphans))
	})
	r.count.LeftoverKeys += int64(kept) // Only now, because the next leader would repeat this listing.
	return r.handleListError(ctx, "list multipart uploads of epoch "+epoch, err)
}

func (r *cycleRun) abortOrphans(ctx context.Context, at cursor, orphans []blobs.Multipart) error {
	if len(orphans) > 0 {
		if err := r.requireOwnership(ctx); err != nil {
			return err
		}
	}
	for _, m := range orphans {
		err := r.abortMultipart(ctx, m.Key, m.ID)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			r.count.AbortedMultiparts++
			continue
		}
		r.count.Failed++
		r.recordTrouble("abort a multipart upload", err)
		if isStoreUnavailable(err) {
			return errHalted
		}
	}
	if len(orphans) > 0 {
		if err := r.checkpoint(ctx, at); err != nil {
			return err
		}
	}
	return r.pause(ctx)
}
