package server

import (
	"context"
	"errors"
	"fmt"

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

func (p pushRegions) Usable(ctx context.Context) (usable []apipush.RegionStore) {
	r := p.r
	for _, s := range r.regions.Stores(ctx) {
		if s.Err != nil {
			continue
		}
		own := r.regionStores[s.Region]
		usable = append(usable, apipush.RegionStore{
			Store:  &guardedStore{r.process.tracing.Store(r.faults.Store("store", own.blobs)), r.storeIdentity.Admit, own.explain},
			Region: s.Region, ID: s.ID, Accepts: meta.Accepts(&metav1.RegionStore{State: s.State}),
		})
	}
	return usable
}

func (p pushRegions) Reachable(ctx context.Context, blob *metav1.Blob) bool {
	return p.r.regions.Reachable(ctx, blob)
}

func (p pushRegions) Fetch(ctx context.Context, region string, d meta.Digest, blob *metav1.Blob) error {
	return p.r.regions.Fetch(ctx, region, paced.Layer{Key: blob.GetKey(), Digest: d.String(), Size: blob.GetSize()})
}

// replicateUncommitted copies objects that a leader job has written to this node's store, until they satisfy the two-copy rule.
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
	settings, _ := r.cfg.Region(to.Region)
	reader := paced.NewReader(settings.Bandwidth)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentCopies)
	for _, o := range objects {
		group.Go(func() error {
			if to.Region == r.regions.Home() { // The store may have been emptied, and have got a new ID, since the write.
				_, err := to.Blobs.Stat(ctx, o.GetKey())
				return err
			}
			layer := paced.Layer{Key: o.GetKey(), Digest: meta.Digest(o.GetDigest()).String(), Size: o.GetSize()}
			return reader.CopyKey(ctx, to.Keys, r.store.blobs, layer)
		})
	}
	return group.Wait()
}
