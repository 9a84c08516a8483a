package backup

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// OtherRegions are the stores of the other regions. They are searched for a layer without regard to the state's records of
// copies, which may be older than the stores.
type OtherRegions []blobs.Source

// try calls fn for each store until it returns neither a defect nor an error.
func (o OtherRegions) try(fn func(blobs.Source) (defect, err error)) (found bool, failed error) {
	for _, store := range o {
		defect, err := fn(store)
		if defect == nil && err == nil {
			return true, nil
		}
		failed = errors.Join(failed, err)
	}
	return false, failed
}

// Have reports whether one of the stores has a copy of a layer that passes checkLayer.
func (o OtherRegions) Have(ctx context.Context, l Layer, deep bool) (bool, error) {
	return o.try(func(store blobs.Source) (defect, err error) { return checkLayer(ctx, store, l.at(l.GetKey()), deep) })
}

// copyTo stores the first intact copy of a layer under key.
func (o OtherRegions) copyTo(ctx context.Context, to blobs.KeyWriter, key string, l Layer) (found bool, err error) {
	return o.try(func(store blobs.Source) (defect, err error) { return copyLayer(ctx, to, key, store, l.at(l.GetKey())) })
}

// RestoreLayers copies the layers of a restored state that the store to, whose name is own, lacks. It passes the commands that
// mark the layers without any copy as lost to record. It calls each for every layer.
func (o OtherRegions) RestoreLayers(
	ctx context.Context, v *meta.View, own string, to LayerStore, record func(...*metav1.Command) error, each func(LayerResult),
) error {
	listing := layerChecker{ctx: ctx, store: to}
	defer listing.stopListing()
	skip := func(context.Context, int, *LayerResult) error { return nil } // The listing must be read in order.
	return eachLayerBatch(ctx, v, own, skip, func(batch []LayerResult) error {
		for i, l := range batch {
			listed, found, err := listing.seek(l.GetKey())
			if err != nil {
				return err
			}
			if !found || listed.Size != l.GetSize() || l.GetLost() {
				batch[i].Wrong = errLayerMissing
			}
		}
		err := processBatch(ctx, v, batch, func(ctx context.Context, _ int, l *LayerResult) error { return o.fetch(ctx, to, l) })
		if err != nil {
			return err
		}
		var commands []*metav1.Command
		for _, l := range batch {
			each(l)
			if l.Wrong != nil && !l.GetLost() {
				mark := &metav1.MarkLost{Digest: l.Digest.Bytes(), Store: own, Key: l.GetKey()}
				commands = append(commands, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: mark}})
			}
		}
		if len(commands) == 0 {
			return nil
		}
		return record(commands...)
	})
}

// fetch copies a layer that was missing from the listing of the store to.
func (o OtherRegions) fetch(ctx context.Context, to LayerStore, l *LayerResult) (err error) {
	if l.Wrong == nil || l.GetLost() {
		return nil
	}
	l.Wrong, err = checkLayer(ctx, to, l.at(l.GetKey()), false) // Some stores do not list in order.
	if err != nil || l.Wrong == nil {
		return err
	}
	l.Copied, err = o.copyTo(ctx, to, l.GetKey(), l.Layer)
	if l.Copied {
		l.Wrong = nil
	}
	return err
}
