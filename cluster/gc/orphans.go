package gc

import (
	"context"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
)

// errHalted ends a phase early. The cause has already been recorded as trouble.
var errHalted = errors.New("the phase is over")

// runOrphans deletes data in the store that the metadata does not record: data of upload attempts whose progress was
// rejected or never saved, writes that arrived after their key was swept, and multipart uploads whose ID was never saved.
//
//	list a page ─► open a view after the listing (GC-7) ─► prove ownership (GC-9) ─► delete
//
// An upload is recorded before its bytes are written (GC-1). A listed object therefore belongs either to an upload in the
// view or to an upload that can never commit. It is garbage unless its upload is open or its key has a row. It must also
// be older than Config.OrphanAge.
func (t *cycleRun) runOrphans(ctx context.Context) error {
	err := t.sweepOrphans(ctx)
	if err != nil && !errors.Is(err, errHalted) {
		return err
	}
	return t.finish(ctx)
}

func (t *cycleRun) sweepOrphans(ctx context.Context) error {
	if err := t.requireOwnership(ctx); err != nil {
		return err
	}
	epochs, err := t.epochs(ctx, t.row.GetForgetEpochs())
	if err != nil {
		return err
	}
	at := t.loadCursor()
	if i := slices.Index(epochs, at.Epoch); i >= 0 {
		epochs = epochs[i:]
	} else {
		at = cursor{}
	}
	for _, epoch := range epochs {
		if at.Epoch != epoch {
			at = cursor{Epoch: epoch}
		}
		if !at.Multiparts {
			if err := t.sweepOrphanObjects(ctx, at); err != nil {
				return err
			}
		}
		if err := t.sweepOrphanMultiparts(ctx, epoch); err != nil {
			return err
		}
	}
	return nil
}

// requireOwnership returns errHalted unless the store is proved to belong to this cluster.
func (t *cycleRun) requireOwnership(ctx context.Context) error {
	err := t.raise(ctx, 0)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, ErrNotOwner):
		t.recordTrouble("skip deleting orphans (`pontoon gc take-ownership` takes ownership of the store)", err)
	default:
		t.recordTrouble("read the ownership marker", err)
	}
	return errHalted
}

func (t *cycleRun) sweepOrphanObjects(ctx context.Context, at cursor) error {
	epoch := at.Epoch
	err := forEachPage(ctx, t.limits.page, t.listObjects(epoch, string(at.Key)), func(listed []blobs.Object) error {
		at.Key = []byte(listed[len(listed)-1].Key)
		orphans, err := t.filterOrphanObjects(ctx, epoch, listed)
		if err != nil {
			return callbackError{err}
		}
		return wrapCallbackError(t.deleteOrphanPage(ctx, at, orphans))
	})
	return t.handleListError(ctx, "list objects of epoch "+epoch, err)
}

// callbackError wraps an error from processing a page, to distinguish it from an error of the listing.
type callbackError struct{ error }

func (i callbackError) Unwrap() error { return i.error }

func wrapCallbackError(err error) error {
	if err == nil {
		return nil
	}
	return callbackError{err}
}

// handleListError records an error of the listing itself as trouble and returns errHalted. It passes other errors on.
func (t *cycleRun) handleListError(ctx context.Context, action string, err error) error {
	var in callbackError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.As(err, &in):
		return in.error
	}
	t.recordTrouble(action, err)
	return errHalted
}

// deleteOrphanPage deletes the orphans of one page and saves a checkpoint.
func (t *cycleRun) deleteOrphanPage(ctx context.Context, at cursor, orphans []blobs.Object) error {
	for chunk := range slices.Chunk(orphans, t.batchSize()) {
		if err := t.deleteOrphanBatch(ctx, chunk); err != nil {
			return err
		}
	}
	if len(orphans) > 0 {
		// Save the checkpoint now, because nothing else records these deletions.
		if err := t.checkpoint(ctx, at); err != nil {
			return err
		}
	} else if err := t.checkpointIfDue(ctx, at); err != nil {
		return err
	}
	return t.pause(ctx)
}

func (t *cycleRun) deleteOrphanBatch(ctx context.Context, orphans []blobs.Object) error {
	if err := t.requireOwnership(ctx); err != nil {
		return err
	}
	size := make(map[string]int64, len(orphans))
	keys := make([]string, 0, len(orphans))
	for _, o := range orphans {
		size[o.Key] = o.Size
		keys = append(keys, o.Key)
	}
	deleted, err := t.deleteKeys(ctx, keys)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for _, key := range deleted {
		t.count.OrphanKeys++
		t.count.OrphanBytes += size[key]
	}
	if err != nil {
		t.recordTrouble("delete orphans", err)
	}
	if t.countFailedDeletes(len(keys), len(deleted), err) {
		return errHalted
	}
	return nil
}

// sweepOrphanMultiparts aborts the multipart uploads of an epoch that can no longer be completed. Some stores list none.
func (t *cycleRun) sweepOrphanMultiparts(ctx context.Context, epoch string) error {
	at := cursor{Epoch: epoch, Multiparts: true}
	err := forEachPage(ctx, t.limits.page, t.listMultiparts(epoch), func(listed []blobs.Multipart) error {
		orphans, err := t.filterOrphanMultiparts(ctx, epoch, listed)
		if err != nil {
			return callbackError{err}
		}
		return wrapCallbackError(t.abortOrphans(ctx, at, orphans))
	})
	return t.handleListError(ctx, "list multipart uploads of epoch "+epoch, err)
}

func (t *cycleRun) abortOrphans(ctx context.Context, at cursor, orphans []blobs.Multipart) error {
	if len(orphans) > 0 {
		if err := t.requireOwnership(ctx); err != nil {
			return err
		}
	}
	for _, m := range orphans {
		err := t.abortMultipart(ctx, m.Key, m.ID)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			t.count.AbortedMultiparts++
			continue
		}
		t.count.Failed++
		t.recordTrouble("abort a multipart upload", err)
		if isStoreUnavailable(err) {
			return errHalted
		}
	}
	if len(orphans) > 0 {
		if err := t.checkpoint(ctx, at); err != nil {
			return err
		}
	}
	return t.pause(ctx)
}
