package gc

import (
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// minTestObjectAge is longer than any node needs its test object. It matters only with Config.UnsafeShort.
const minTestObjectAge = time.Minute

// findTestObjects calls fn for each page of the test objects that nodes did not delete, because they crashed or the store failed.
func (c *Collector) findTestObjects(ctx context.Context, fn func([]blobs.Object) error) error {
	cutoff := c.cfg.Now().Add(-max(c.cfg.OrphanAge, minTestObjectAge))
	mustStay := func(o blobs.Object) bool {
		return !blobs.IsTestKey(o.Key) || o.Modified.IsZero() || o.Modified.After(cutoff)
	}
	return forEachPage(ctx, c.limits.page, c.listObjects(blobs.TestEpoch, ""), func(listed []blobs.Object) error {
		return fn(slices.DeleteFunc(listed, mustStay))
	})
}

func (r *cycleRun) sweepTestObjects(ctx context.Context) error {
	err := r.findTestObjects(ctx, func(found []blobs.Object) error {
		for chunk := range slices.Chunk(found, r.batchSize()) {
			if err := r.deleteOrphanBatch(ctx, chunk); err != nil {
				return callbackError{err}
			}
		}
		return nil
	})
	return r.handleListError(ctx, "list test objects", err)
}

func (p *planner) planTestObjects(ctx context.Context) error {
	return p.findTestObjects(ctx, func(found []blobs.Object) error {
		for _, o := range found {
			item := Item{What: DeleteOrphan, Key: o.Key, Bytes: o.Size, Reason: "a node did not delete its test object"}
			if err := p.report(item); err != nil {
				return err
			}
		}
		return nil
	})
}
