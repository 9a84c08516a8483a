package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A store can have copies that are not recorded: it may have returned after it was declared lost, or a copy may have been dropped
// while it was unreadable. The scan of a fill or removal considers only recorded copies, so the leader searches for the others.

// recoverUnrecorded calls recoverLayer for the layers that needsSearch selects. It fails if the store is draining and a needed copy is
// unreadable (REGION-11), but still recovers the other layers.
func (r *Regions) recoverUnrecorded(ctx context.Context, s RegionStore) error {
	var unreadable atomic.Pointer[error]
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(concurrentStats)
	err := ListCopies(ctx, r.cfg.Ledger, r.cfg.StoreName, nil, func(page []ListedLayer) error {
		for _, l := range page {
			if !needsSearch(s, l) {
				continue
			}
			checks.Go(func() error {
				err := r.recoverLayer(ctx, s, l)
				if errors.Is(err, errMayBeOnlyCopy) {
					unreadable.CompareAndSwap(nil, &err)
					return nil
				}
				return err
			})
		}
		health.Progress(ctx)
		return nil
	})
	err = cmp.Or(checks.Wait(), err)
	if first := unreadable.Load(); err == nil && first != nil {
		err = *first
	}
	return storeError(s.Region, err)
}

// needsSearch reports whether a store must be searched for an unrecorded copy of a layer. That is true for a layer without recorded
// copies. A draining store is also searched for the layers that lack copies in the remaining stores, because its scan skips them.
func needsSearch(s RegionStore, l ListedLayer) bool {
	if l.Lost || len(l.Regions) == 0 {
		return true
	}
	return s.isDraining() && l.lacksRemainingCopies && !l.IsExpectedIn(s.Region)
}

// recoverLayer records a store's copy of a layer if it is intact, unless a remaining store has an intact recorded copy. A draining
// store's copy can be recorded only if the layer is already marked as lost, so any other layer is copied to a remaining store.
func (r *Regions) recoverLayer(ctx context.Context, s RegionStore, l ListedLayer) error {
	intact, err := r.hasIntactCopy(ctx, s, l.Layer)
	mayHaveCopy := intact || errors.Is(err, errMayBeOnlyCopy)
	if mayHaveCopy && r.isIntactInRemaining(ctx, l) {
		return nil
	}
	if !intact {
		return err
	}
	if l.Lost || s.accepts() {
		return r.note(ctx, &metav1.NoteRegionCopies{Store: s.ID, Copied: copyOf(l.Layer)})
	}
	isTarget := func(target RegionStore) bool { return target.Writable() && !l.IsExpectedIn(target.Region) }
	return r.copyToRemaining(ctx, s, l.Layer, isTarget)
}

// isIntactInRemaining reports whether a remaining store has a recorded copy of a layer that can be read and is intact.
func (r *Regions) isIntactInRemaining(ctx context.Context, l ListedLayer) bool {
	return slices.ContainsFunc(r.Targets(ctx), func(s RegionStore) bool {
		return s.Err == nil && l.IsExpectedIn(s.Region) && r.watched[s.Region].limited.Verify(ctx, s.Blobs, l.Layer) == nil
	})
}

// recoverFromDraining searches the draining stores for a layer that is missing from all its recorded stores, and copies it to target.
// It skips the stores that were declared lost. If it finds no intact copy, it fails if a store could not be read.
func (c *removalCheck) recoverFromDraining(ctx context.Context, target RegionStore, l paced.Layer) error {
	var rows meta.RegionStores
	failure := c.localView(ctx, func(v *meta.View) error {
		rows = v.RegionStores()
		return nil
	})
	isTarget := func(s RegionStore) bool { return s.ID == target.ID && s.Writable() }
	for _, row := range rows.GetStores() {
		if !isDraining(row) || c.isDeclaredLost(row) {
			continue
		}
		source, usable := usableStore(c.Stores(ctx), row)
		if !usable {
			failure = cmp.Or(failure, storeError(row.GetRegion(), cmp.Or(source.Err, blobs.ErrUnavailable)))
			continue
		}
		intact, err := c.hasIntactCopy(ctx, source, l)
		if intact {
			return c.copyToRemaining(ctx, source, l, isTarget)
		}
		failure = cmp.Or(failure, storeError(source.Region, err))
	}
	return failure
}

// hasIntactCopy reports whether a store has a layer with the right content. An unreadable copy is an error only if the store is
// draining, because the scrub searches the other stores again.
func (r *Regions) hasIntactCopy(ctx context.Context, s RegionStore, l paced.Layer) (bool, error) {
	health.Progress(ctx)
	fault, err := r.watched[s.Region].limited.Check(ctx, s.Blobs, l)
	if !blobs.IsUnreadable(err) {
		return err == nil && fault == paced.Intact, err
	}
	if s.accepts() {
		return false, nil
	}
	if absent, _ := isTooShort(ctx, s.Blobs, l); absent { // If this fails too, the error of the read describes the problem.
		return false, nil
	}
	return false, fmt.Errorf("read %s, a copy of the layer %s: %w; %w", l.Key, l.Digest, err, errMayBeOnlyCopy)
}

// copyToRemaining copies a layer to the first remaining store that isTarget selects, verifies the copy, and records it. The store is
// selected just before the write (REGION-1).
func (r *Regions) copyToRemaining(ctx context.Context, source RegionStore, l paced.Layer, isTarget func(RegionStore) bool) error {
	targets := r.Targets(ctx)
	i := slices.IndexFunc(targets, isTarget)
	if i < 0 {
		return fmt.Errorf("no store can receive the layer %s now: %w", l.Digest, blobs.ErrUnavailable)
	}
	target := targets[i]
	reader := r.watched[target.Region].limited
	err := reader.CopyKey(ctx, target.Keys, source.Blobs, l)
	if err == nil {
		err = reader.Verify(ctx, target.Blobs, l)
	}
	if err != nil {
		return fmt.Errorf("copy the layer %s from region %s to %s: %w", l.Digest, source.Region, target.Region, err)
	}
	return r.note(ctx, &metav1.NoteRegionCopies{Store: target.ID, Copied: copyOf(l)})
}
