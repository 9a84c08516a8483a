package push

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Regions gives access to the stores of a cluster that has one in each region. It must be safe for concurrent use.
type Regions interface {
	// Usable returns the stores that currently respond, nearest first. It performs no network I/O.
	Usable(ctx context.Context) []RegionStore
	// Reachable reports whether a usable store has the blob.
	Reachable(ctx context.Context, blob *metav1.Blob) bool
	// Fetch makes a region copy a blob now, and returns when the copy is recorded.
	Fetch(ctx context.Context, region string, d meta.Digest, blob *metav1.Blob) error
}

// RegionStore is the store of one region.
type RegionStore struct {
	blobs.Store
	Region string
	// ID identifies the store in the metadata.
	ID uint64
	// Accepts is true if the store takes new layers.
	Accepts bool
}

// targets returns the usable stores that take new layers, nearest first.
func targets(ctx context.Context, regions Regions) []RegionStore {
	return slices.DeleteFunc(regions.Usable(ctx), func(s RegionStore) bool { return !s.Accepts })
}

func findStore(stores []RegionStore, id uint64) (RegionStore, bool) {
	for _, s := range stores {
		if s.ID == id {
			return s, true
		}
	}
	return RegionStore{}, false
}

// CheckReachable returns KIND_UNKNOWN if a blob is unreadable or only unreachable regions have it, and a push could store it again.
// A client that asks whether it may skip the blob must get this error. Whether d exists is the caller's concern.
func (p *Pusher) CheckReachable(ctx context.Context, d meta.Digest) error {
	state, err := readCopies(ctx, p.cfg.Ledger, d)
	if state.unreadable {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_BLOB, "blob %s: the store cannot read it; push it again", d)
	}
	regions := p.cfg.Regions
	if regions == nil {
		return nil
	}
	if err != nil || state.blob.GetStore() != p.cfg.StoreName || regions.Reachable(ctx, state.blob) || len(targets(ctx, regions)) == 0 {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_BLOB, "blob %s: no reachable region has it; push it again", d)
}

// selectStores selects the regional stores of the attempt, once. An upload starts in the nearest store, and stays in the store of its
// first save.
func (a *Attempt) selectStores(ctx context.Context) error {
	if a.cfg.Regions == nil || !a.from.regions.Enabled() || a.storeID != 0 {
		return nil
	}
	stores := targets(ctx, a.cfg.Regions)
	if len(stores) == 0 {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"no region's store accepts uploads: an administrator can see the reason with `pontoon region list`")
	}
	if a.saved.Size == 0 {
		a.store, a.storeID = a.watch(stores[0]), stores[0].ID
		if len(stores) > 1 && a.needsSecondCopy(ctx) {
			a.second = a.newSecondCopy(stores[1], nil)
		}
		return nil
	}
	first, ok := findStore(stores, a.from.regions.WithID(a.from.GetRegionStore()).GetId())
	if !ok {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UPLOAD,
			"upload %s: the store of its region is unreachable or was removed, start over", a.id)
	}
	a.store, a.storeID = a.watch(first), first.ID
	row := a.from.GetSecond()
	canCatchUp := row.GetOffset() >= tailStart(a.saved) && row.GetOffset() <= a.saved.Size
	if second, ok := findStore(stores, row.GetRegionStore()); ok && canCatchUp {
		a.second = a.newSecondCopy(second, row)
	}
	return nil
}

// needsSecondCopy reports whether the two-copy rule applies, and the blob is not known to satisfy it already.
func (a *Attempt) needsSecondCopy(ctx context.Context) bool {
	if a.cfg.OneCopy || a.from.regions.Required() < 2 {
		return false
	}
	if a.claimed == "" {
		return true
	}
	state, err := readCopies(ctx, a.cfg.Ledger, a.claimed)
	return err != nil || state.lacking || state.unreadable || state.blob.GetStore() != a.cfg.StoreName
}
