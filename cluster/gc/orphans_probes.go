package gc

import (
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// minTestObjectAge is longer than any node needs its test object. It matters only with Config.UnsafeShort.
const minTestObjectAge = time.Minute

// sweepTestObjects deletes the test objects that nodes did not delete, because they crashed or the store failed.
func (r *cycleRun) sweepTestObjects(ctx context.Context) error {
	cutoff := r.cfg.Now().Add(-max(r.cfg.OrphanAge, minTestObjectAge))
	err := forEachPage(ctx, r.limits.page, r.listObjects(blobs.TestEpoch, ""), func(listed []blobs.Object) error {
		old := slices.DeleteFunc(listed, func(o blobs.Object) bool {
			return !blobs.IsTestKey(o.Key) || o.Modified.IsZero() || o.Modified.After(cutoff)
		})
		for chunk := range slices.Chunk(old, r.batchSize()) {
			if err := r.deleteOrphanBatch(ctx, chunk); err != nil {
				return callbackError{err}
			}
		}
		return nil
	})
	return r.handleListError(ctx, "list test objects", err)
}
