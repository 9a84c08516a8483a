package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	apipush "github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pushRegions implements push.Regions.
type pushRegions struct{ r *registry }

// regionsForPush returns nil if this node has no regional stores.
func (r *registry) regionsForPush() apipush.Regions {
	if r.regions == nil {
		return nil
	}
	return pushRegions{r}
}

// ledgerForImages returns the ledger for commands that add images without a push, and must wait for second copies.
func (r *registry) ledgerForImages() meta.Ledger {
	return apipush.WaitingLedger(r.ledger, r.regionsForPush())
}

// Usable offers a store that does not accept writes only as a last resort, because it may have recovered.
func (p pushRegions) Usable(ctx context.Context) (usable []apipush.RegionStore) {
	r := p.r
	draining := slices.DeleteFunc(r.regions.Stores(ctx), acceptsLayers) // Running uploads may still use them.
	for _, s := range slices.Concat(r.regions.Targets(ctx), draining) {
		if !r.isUsable(s) {
			continue
		}
		own := r.regionStores[s.Region]
		admit := func(ctx context.Context) error { return r.admitRegion(ctx, s) }
		usable = append(usable, apipush.RegionStore{
			Store:  &guardedStore{r.process.tracing.Store(r.faults.Store("store", own.blobs)), admit, own.explain},
			Region: s.Region, ID: s.ID, Accepts: acceptsLayers(s),
		})
	}
	return usable
}

func acceptsLayers(s replica.RegionStore) bool {
	return meta.Accepts(&metav1.RegionStore{State: s.State})
}

// isUsable reports whether a store has passed its last checks. This node's own store also has its ownership marker checked.
func (r *registry) isUsable(s replica.RegionStore) bool {
	return s.Err == nil && (s.Region != r.regions.Home() || r.storeIdentity.Problem() == "")
}

// admitRegion returns an error if a store that was usable no longer is.
func (r *registry) admitRegion(ctx context.Context, s replica.RegionStore) error {
	if s.Region == r.regions.Home() {
		return r.storeIdentity.Admit(ctx)
	}
	if !slices.ContainsFunc(r.regions.Stores(ctx), func(now replica.RegionStore) bool { return now.ID == s.ID && now.Err == nil }) {
		return fmt.Errorf("the store of region %s is not usable", s.Region)
	}
	return nil
}

func (p pushRegions) Reachable(ctx context.Context, blob *metav1.Blob) bool {
	return p.r.regions.Reachable(ctx, blob)
}

func (p pushRegions) Fetch(ctx context.Context, region string, d meta.Digest, blob *metav1.Blob) error {
	return p.r.regions.Fetch(ctx, region, paced.Layer{Key: blob.GetKey(), Digest: d.String(), Size: blob.GetSize()})
}

// replicateUncommitted copies objects that a leader job has written to the jobStore, until they satisfy the two-copy rule.
// It returns the IDs of the stores that have all of them, for the job's commit. Without regional stores it returns nil.
func (r *registry) replicateUncommitted(ctx context.Context, objects ...*metav1.CopiedBlob) (copies []uint64, err error) {
	if r.regions == nil {
		return nil, nil
	}
	var stores meta.RegionStores
	err = r.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		stores = v.RegionStores()
		return nil
	})
	if err != nil || !stores.Enabled() {
		return nil, err
	}
	for _, target := range r.regions.Targets(ctx) {
		if copyErr := r.copyUncommitted(ctx, target, objects); copyErr != nil {
			err = errors.Join(err, fmt.Errorf("region %s: %w", target.Region, copyErr))
			continue
		}
		copies = append(copies, target.ID)
		if len(copies) == stores.Required() {
			return copies, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("only %d of the required %d regions have the blobs", len(copies), stores.Required()), err)
}

func (r *registry) copyUncommitted(ctx context.Context, to replica.RegionStore, objects []*metav1.CopiedBlob) error {
	if to.Err != nil {
		return to.Err
	}
	const concurrentCopies = 8
	from := r.regions.Home()
	if substitute, found := r.substituteStore(ctx); found {
		from = substitute.Region
	}
	settings, _ := r.cfg.Region(to.Region)
	reader := paced.NewReader(settings.Bandwidth)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentCopies)
	for _, o := range objects {
		group.Go(func() error {
			if to.Region == from { // The store may have been emptied, and have got a new ID, since the write.
				_, err := to.Blobs.Stat(ctx, o.GetKey())
				return err
			}
			layer := paced.Layer{Key: o.GetKey(), Digest: meta.Digest(o.GetDigest()).String(), Size: o.GetSize()}
			return reader.CopyKey(ctx, to.Keys, r.regionStores[from].blobs, layer)
		})
	}
	return group.Wait()
}
