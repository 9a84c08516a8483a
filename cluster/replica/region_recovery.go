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
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A store can have copies that are not recorded: it may have returned after it was declared lost, or a copy may have been dropped
// while it was unreadable. The scan of a fill or removal considers only recorded copies, so the leader searches for the others.

// recoverLostLayers recovers a store's intact copies of the layers that have no recorded copy. It fails if the store is draining and
// such a copy is unreadable (REGION-11), but still recovers the other layers.
func (r *Regions) recoverLostLayers(ctx context.Context, s RegionStore) error {
	var unreadable atomic.Pointer[error]
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(concurrentStats)
	err := ListCopies(ctx, r.cfg.Ledger, r.cfg.StoreName, nil, func(page []ListedLayer) error {
		for _, l := range page {
			if !l.Lost && len(l.Regions) > 0 {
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
		return *first
	}
	return err
}

func (r *Regions) recoverLayer(ctx context.Context, s RegionStore, l ListedLayer) error {
	if intact, err := r.hasIntactCopy(ctx, s, l.Layer); !intact {
		return err
	}
	if l.Lost || s.accepts() {
		return r.note(ctx, &metav1.NoteRegionCopies{Store: s.ID, Copied: copyOf(l.Layer)})
	}
	// The state accepts a draining store's copy only for a layer that is already marked as lost.
	targets := r.Targets(ctx)
	if len(targets) == 0 || !targets[0].Writable() {
		return fmt.Errorf("no store can receive the layer %s: %w", l.Digest, blobs.ErrUnavailable)
	}
	return r.copyAndRecord(ctx, targets[0], s, l.Layer)
}

// recoverFromDraining copies a layer that is missing from all its recorded stores to one of them, if a draining store has it.
func (r *Regions) recoverFromDraining(ctx context.Context, target RegionStore, l paced.Layer) (failure error) {
	sources := slices.DeleteFunc(r.Stores(ctx), func(s RegionStore) bool { return !s.isDraining() || s.Err != nil })
	for _, source := range sources {
		intact, err := r.hasIntactCopy(ctx, source, l)
		if intact {
			return r.copyAndRecord(ctx, target, source, l)
		}
		failure = cmp.Or(failure, err)
	}
	return failure
}

// hasIntactCopy reads a layer in a store. An unreadable copy is an error only if the store is draining, because the scrub searches
// the other stores again.
func (r *Regions) hasIntactCopy(ctx context.Context, s RegionStore, l paced.Layer) (bool, error) {
	health.Progress(ctx)
	fault, err := r.watched[s.Region].limited.Check(ctx, s.Blobs, l)
	if !blobs.IsUnreadable(err) {
		return err == nil && fault == paced.Intact, storeError(s.Region, err)
	}
	if s.accepts() {
		return false, nil
	}
	if absent, statErr := isTooShort(ctx, s.Blobs, l); absent || statErr != nil {
		return false, storeError(s.Region, statErr)
	}
	err = fmt.Errorf("read %s, a copy of the lost layer %s: %w; %w", l.Key, l.Digest, err, errMayBeOnlyCopy)
	return false, storeError(s.Region, err)
}

func (r *Regions) copyAndRecord(ctx context.Context, target, source RegionStore, l paced.Layer) error {
	reader := r.watched[target.Region].limited
	err := reader.CopyKey(ctx, target.Keys, source.Blobs, l)
	if err == nil {
		err = reader.Verify(ctx, target.Blobs, l)
	}
	if err != nil {
		return storeError(target.Region, fmt.Errorf("copy the layer %s from region %s: %w", l.Digest, source.Region, err))
	}
	return r.note(ctx, &metav1.NoteRegionCopies{Store: target.ID, Copied: copyOf(l)})
}
