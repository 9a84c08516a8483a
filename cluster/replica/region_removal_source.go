package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// storeHistory is what this leader has seen of each region's store. Before command version 12, the state of a draining store does not
// show that it was declared lost.
type storeHistory map[string]seenStore

type seenStore struct {
	id      uint64
	wasLost bool
}

// observe records the states of the stores. A declaration of loss gives a store a new ID.
func (h storeHistory) observe(stores []RegionStore) {
	for _, s := range stores {
		last, wasSeen := h[s.Region]
		isDeclared := s.State == metav1.RegionStoreState_REGION_STORE_STATE_NEW || (wasSeen && last.id != s.ID)
		h[s.Region] = seenStore{id: s.ID, wasLost: !s.accepts() && (isDeclared || last.wasLost)}
	}
}

// checkSource returns an error while a draining store is unusable, because the comparisons of the backups, their layers and the audit
// archive then omit it. A store that was declared lost is exempt. Older command versions do not record the declaration, so this
// leader must have seen it. The store must also still lack recorded copies, in case the leader has missed a refill.
func (c *removalCheck) checkSource(ctx context.Context, stores []RegionStore, row *metav1.RegionStore) error {
	isUnusable := func(s RegionStore) bool { return s.Region == row.GetRegion() && !s.mayRespond() }
	removal := row.GetChanged().GetIndex()
	if c.isDeclaredLost(row) || !slices.ContainsFunc(stores, isUnusable) {
		return nil
	}
	system, _, err := c.currentStores(ctx)
	if err == nil && system.GetVersion() < meta.StoreIdentityVersion && c.history[row.GetRegion()].wasLost {
		c.withoutCopies[removal], err = c.hasNoCopies(ctx, row.GetRegion())
	}
	if err != nil || c.withoutCopies[removal] {
		return err
	}
	return storeError(row.GetRegion(), fmt.Errorf("its removal waits until it can be read: "+
		"repair it; if it is destroyed, run `pontoon region declare-lost %s`", row.GetRegion()))
}

// isDeclaredLost reports whether a removal ignores its store. Before command version 12, checkSource must have confirmed the loss.
func (c *removalCheck) isDeclaredLost(row *metav1.RegionStore) bool {
	return row.GetLost() || c.withoutCopies[row.GetChanged().GetIndex()]
}

// hasNoCopies reports whether no layer has a recorded copy in a region's store.
func (r *Regions) hasNoCopies(ctx context.Context, region string) (bool, error) {
	var cursor *metav1.ScrubCursor
	for more, found := true, false; more; {
		health.Progress(ctx)
		err := r.localView(ctx, func(v *meta.View) (err error) {
			var page []meta.ScrubLayer
			page, more, err = v.ScrubLayers(cursor, meta.ScrubSlices, pageSize)
			if more {
				cursor = page[len(page)-1].Cursor()
			}
			stores := v.RegionStores()
			isFirst := stores.Named(region).GetId() == stores.GetFirst()
			found = isFirst || slices.ContainsFunc(page, func(l meta.ScrubLayer) bool { return stores.Has(l.Blob, region) })
			return errors.Join(err, context.Cause(ctx))
		})
		if found || err != nil {
			return false, err
		}
	}
	return true, nil
}
