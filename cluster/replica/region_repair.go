package replica

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// suspect queues a check of a layer's copies in some stores. Reads prefer other copies until then.
func (r *Regions) suspect(l paced.Layer, stores ...RegionStore) {
	for _, s := range stores {
		if w := r.watched[s.Region]; w != nil {
			w.suspects.add(damagedLayer{l, s.Region})
		}
	}
}

// Suspect queues a check of the copy from which Fallback has returned wrong bytes. It returns false if no other store can have the
// key, in which case the caller decides whether the layer is lost.
func (r *Regions) Suspect(ctx context.Context, key string) bool {
	l, err := r.locate(ctx, meta.Read{Local: true}, key)
	if copies := r.copiesIn(l.Layer, l.holders); l.regional && len(copies.stores) > 0 {
		r.suspect(l.Layer, copies.stores[0])
	}
	return l.regional || err != nil
}

// checkSuspects verifies the suspected copies in a region's store, and drops those that are damaged.
func (r *Regions) checkSuspects(ctx context.Context, region string) (failure error) {
	suspects := &r.watched[region].suspects
	for _, suspect := range suspects.all() {
		err := r.checkCopy(ctx, region, suspect.Key)
		if err == nil {
			suspects.remove(suspect.Key)
		}
		failure = cmp.Or(failure, err)
	}
	return failure
}

func (r *Regions) checkCopy(ctx context.Context, region, key string) error {
	l, err := r.locate(ctx, meta.Read{Local: true}, key)
	i := slices.IndexFunc(l.holders, func(s RegionStore) bool { return s.Region == region && s.Err == nil })
	if err != nil || !l.live || i < 0 {
		return err
	}
	fault, err := unlimited.Check(ctx, l.holders[i].Blobs, l.Layer)
	if blobs.IsUnreadable(err) {
		return r.replaceUnreadable(ctx, l, l.holders[i])
	}
	if err != nil || fault == paced.Intact {
		return err
	}
	return r.dropUnlessRepaired(ctx, l.holders[i], unlimited, l.Layer)
}

// replaceUnreadable starts to overwrite a copy if another is intact. The record stays, because other nodes may be able to read the copy.
func (r *Regions) replaceUnreadable(ctx context.Context, l regionLayer, s RegionStore) error {
	if r.watched[s.Region].target.unreadable.has(l.Key) { // A recent replacement has not helped.
		return nil
	}
	if found, _ := l.isInOtherStore(ctx, s, unlimited); !found { // The next pull fails, and queues another check.
		return nil
	}
	_, err := r.downloads.join(s.Region, l, unlimited)
	return err
}

// NoteDamaged drops a copy that the caller has found missing or damaged in the store with the given ID. The store's region copies the
// layer again. NoteDamaged fails if the store lacks its marker, because it may then be an empty mount point.
func (r *Regions) NoteDamaged(ctx context.Context, id uint64, l paced.Layer) error {
	return r.dropCopies(ctx, id, l)
}

func (r *Regions) dropCopies(ctx context.Context, id uint64, layers ...paced.Layer) error {
	_, stores, err := r.currentStores(ctx)
	row := stores.WithID(id)
	if err != nil || row == nil { // A store that was removed or declared lost has no copies.
		return err
	}
	store := r.watched[row.GetRegion()]
	if store == nil {
		return storeError(row.GetRegion(), errNotConfigured)
	}
	probe := store.probe(ctx)
	if err := r.localView(ctx, func(v *meta.View) error { return r.evaluate(v, row, probe) }); err != nil {
		return storeError(row.GetRegion(), err)
	}
	r.cfg.Log.WarnContext(ctx, "a region's copy of a blob is missing or damaged: it is copied again if another region has the blob",
		"region", row.GetRegion(), "digest", layers[0].Digest, "key", layers[0].Key, "blobs", len(layers))
	note := &metav1.NoteRegionCopies{Store: id}
	for _, l := range layers {
		note.Damaged = append(note.Damaged, copyOf(l)...)
	}
	return r.note(ctx, note)
}

// dropUnlessRepaired drops copies that this node has found damaged, and then records those that are intact (REGION-10). Another job may
// have replaced them in between, which the copiers would notice only while they can reach the layer in another store.
func (r *Regions) dropUnlessRepaired(ctx context.Context, s RegionStore, reader *paced.Reader, layers ...paced.Layer) error {
	if err := r.dropCopies(ctx, s.ID, layers...); err != nil {
		return err
	}
	var checks errgroup.Group
	checks.SetLimit(concurrentStats)
	for _, l := range layers {
		checks.Go(func() error {
			health.Progress(ctx)
			if intact := reader.Verify(ctx, s.Blobs, l) == nil; intact {
				return r.note(ctx, &metav1.NoteRegionCopies{Store: s.ID, Copied: copyOf(l)})
			}
			return nil
		})
	}
	return checks.Wait()
}
